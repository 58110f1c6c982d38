# The disruption budget and the network policy.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stockade
  labels: { app.kubernetes.io/name: stockade }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: stockade, app.kubernetes.io/component: voter }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stockade
  labels: { app.kubernetes.io/name: stockade }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: stockade }
  policyTypes: [Ingress, Egress]
  ingress:
    # Restrict this to the namespaces of your clients.
    - ports:
        - { port: https, protocol: TCP }
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: stockade }
      ports:
        - { port: peer, protocol: TCP }
        - { port: join, protocol: TCP }
  egress:
    - to:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: stockade }
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
