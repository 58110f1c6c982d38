# Services for clients and for peer discovery.
apiVersion: v1
kind: Service
metadata:
  name: stockade
  labels: { app.kubernetes.io/name: stockade }
spec:
  selector: { app.kubernetes.io/name: stockade }
  ports:
    - { name: https, port: 4001, targetPort: https }
---
apiVersion: v1
kind: Service
metadata:
  name: stockade-peers
  labels: { app.kubernetes.io/name: stockade }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: stockade }
  ports:
    - { name: https, port: 4001, targetPort: https }
    - { name: peer, port: 4002, targetPort: peer }
    - { name: join, port: 4003, targetPort: join }
