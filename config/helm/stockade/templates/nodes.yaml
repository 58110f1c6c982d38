{{- /* A Service and a StatefulSet for each role. The paths are those of src/cli/kubernetes/paths.ts. */}}
{{- $name := include "stockade.name" . }}
{{- range $role, $count := dict "voter" .Values.voters "replica" .Values.readReplicas }}
{{- $isVoter := eq $role "voter" }}
{{- $set := ternary $name (print $name "-replica") $isVoter }}
{{- $selector := set (include "stockade.selector" $ | fromYaml) "app.kubernetes.io/component" $role }}
{{- if int $count }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $set }}
  annotations: {{ toJson $.Values.service.annotations }}
  {{- include "stockade.metadata" $ | nindent 2 }}
spec:
  type: {{ $.Values.service.type }}
  {{- if ne $.Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $.Values.service.externalTrafficPolicy | default "Cluster" }}
  {{- end }}
  {{- with $.Values.service.loadBalancerSourceRanges }}
  {{- if ne $.Values.service.type "LoadBalancer" }}
  {{- fail "service.loadBalancerSourceRanges needs service.type LoadBalancer. For other types, use networkPolicy.clients." }}
  {{- end }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{ toJson $selector }}
  ports:
    - { name: https, port: 4001, targetPort: https }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set }}
  {{- include "stockade.metadata" $ | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ $count }}
  # No pod is ready before a majority runs.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/instance" $.Release.Name) $selector $.Values.podLabels | toJson }}
      annotations:
        kubectl.kubernetes.io/default-container: stockade
        # Restarts the pods when their settings change.
        checksum/settings: {{ list $.Values.settings (omit $.Values.backups "none") $.Values.clusterDomain | toJson | sha256sum | quote }}
        {{- with $.Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "stockade.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      serviceAccountName: {{ $.Values.serviceAccountName | default "default" | quote }}
      {{- with $.Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      # Covers preStop, raft.catchUpMs, node.stopNoticeMs, db.transactionBlockMs for each of three
      # attempts at a transfer, and twice node.drainMs. With the defaults, that is 72 s.
      terminationGracePeriodSeconds: 90
      affinity: {{ toJson $.Values.affinity }}
      topologySpreadConstraints:
        {{- with $.Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $selector }}
        {{- end }}
      containers:
        - name: stockade
          {{- include "stockade.container" $ | nindent 10 }}
          command:
            - /bin/sh
            - -c
            - |
              {{- $.Files.Get "files/node.sh" | trim | nindent 14 }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - { name: STOCKADE_DATA, value: /run/stockade/node.yaml }
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if and $isVoter $.Values.backups.credentialsSecret }}
          envFrom:
            - secretRef: { name: {{ quote $.Values.backups.credentialsSecret }} }
          {{- end }}
          ports:
            - { name: https, containerPort: 4001 }
            - { name: peer, containerPort: 4002 }
          lifecycle:
            # Keep listening until the Service has stopped sending new connections here. The node
            # itself waits only if it has clients, and a Service does not retry a refused connection.
            preStop: { exec: { command: [sleep, "5"] } }
          # No startup or liveness probe: a restart does not help a node that waits or catches up.
          readinessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /readyz }
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: release, mountPath: /etc/stockade/release, readOnly: true }
            - { name: auth, mountPath: /etc/stockade/auth, readOnly: true }
            - { name: run, mountPath: /run/stockade }
            - { name: certs, mountPath: /run/stockade/certs, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        - name: sidecar
          {{- include "stockade.container" $ | nindent 10 }}
          command: [stockade-kubernetes, sidecar, $(POD_NAME)]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          resources: {{ toJson $.Values.toolResources }}
          volumeMounts:
            # For the node's admin socket.
            - { name: data, mountPath: /data, readOnly: true }
            - { name: release, mountPath: /etc/stockade/release, readOnly: true }
            - { name: secrets, mountPath: /etc/stockade/secrets, readOnly: true }
            - { name: certs, mountPath: /run/stockade/certs }
      # Mode 288 is 0440.
      volumes:
        - name: release
          configMap: { name: {{ $name }}, defaultMode: 288 }
        - name: auth
          secret: { secretName: {{ $name }}-auth, defaultMode: 288 }
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 4Mi }
        - name: certs
          emptyDir: { medium: Memory, sizeLimit: 4Mi }
        # A restore builds the whole database here, and exceeding a sizeLimit would evict the pod.
        - name: tmp
          emptyDir: {}
        - name: secrets
          projected:
            defaultMode: 288
            sources:
              - secret:
                  name: {{ $name }}-https
                  optional: true
                  items:
                    - { key: tls.crt, path: https.crt }
                    - { key: tls.key, path: https.key }
                    - { key: ca.crt, path: client-ca.crt }
              {{- if $.Values.certificates.supplied }}
              - secret:
                  name: {{ $name }}-peer-ca
                  optional: true
                  items:
                    - { key: peer-ca.crt, path: peer-ca.crt }
              {{- end }}
              # All pods that there can be, so that growing and shrinking restart none.
              {{- range until 9 }}
              - secret:
                  name: {{ $set }}-{{ . }}-peer
                  optional: true
                  items:
                    - { key: tls.crt, path: {{ $set }}-{{ . }}.crt }
                    - { key: tls.key, path: {{ $set }}-{{ . }}.key }
                    - { key: ca.crt, path: {{ $set }}-{{ . }}.ca }
              {{- end }}
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [{{ $.Values.storage.accessMode }}]
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $.Values.storage.size }} }
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  {{- include "stockade.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "stockade.selector" . | nindent 4 }}
  ports:
    - { name: https, port: 4001, targetPort: https }
    - { name: peer, port: 4002, targetPort: peer }
