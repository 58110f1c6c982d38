# The voters.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stockade
  labels: { app.kubernetes.io/name: stockade }
spec:
  serviceName: stockade-peers
  replicas: 3
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: { app.kubernetes.io/name: stockade, app.kubernetes.io/component: voter }
  template:
    metadata:
      labels: { app.kubernetes.io/name: stockade, app.kubernetes.io/component: voter }
    spec:
      automountServiceAccountToken: false
      # Covers preStop, db.transactionBlockMs and node.drainMs: under 20 s with the defaults.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: stockade }
      containers:
        - name: stockade
          image: stockade:1.3.0
          command: [/bin/sh, /start/start.sh]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          ports:
            - { name: https, containerPort: 4001 }
            - { name: peer, containerPort: 4002 }
            - { name: join, containerPort: 4003 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          lifecycle:
            # Keep listening until the Service has stopped sending new connections here. The node
            # itself waits only if it has clients, and a Service does not retry a refused connection.
            preStop: { exec: { command: [sleep, "5"] } }
          # No startup or liveness probe: a restart does not help a node that waits or catches up.
          readinessProbe:
            exec: { command: [stockade, ready, --data, /data/node] }
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: start, mountPath: /start, readOnly: true }
            - { name: join, mountPath: /join, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: start
          configMap: { name: stockade-start }
        - name: join
          # Needed only while nodes join; delete it afterwards.
          secret: { secretName: stockade-join, optional: true, defaultMode: 0440 }
        - name: tmp
          emptyDir: { sizeLimit: 1Gi }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests: { storage: 10Gi }
