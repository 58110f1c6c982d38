{{- $name := include "stockade.name" . }}
{{- $nodes := include "stockade.selector" . | fromYaml | toJson }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "stockade.metadata" . | nindent 2 }}
spec:
  # Unlike maxUnavailable, this still counts the voters whose pods kubectl scale has dropped.
  minAvailable: {{ sub .Values.voters 1 }}
  selector:
    matchLabels:
      {{- include "stockade.selector" . | nindent 6 }}
      app.kubernetes.io/component: voter
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- include "stockade.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ $nodes }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{ port: 4001, protocol: TCP }]
      {{- with .Values.networkPolicy.clients }}
      from:
        # The nodes and the jobs.
        - podSelector:
            matchLabels: { stockade/cluster: {{ $name }} }
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{ port: 4002, protocol: TCP }]
      from:
        - podSelector:
            matchLabels: {{ $nodes }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{ $nodes }}
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    {{- if .Values.backups.egress }}
    {{- toYaml .Values.backups.egress | nindent 4 }}
    {{- else if (.Values.backups.store).endpoint }}
    {{- $host := (urlParse .Values.backups.store.endpoint).host }}
    - ports: [{ port: {{ regexFind ":[0-9]+$" $host | trimPrefix ":" | default 443 }}, protocol: TCP }]
    {{- end }}
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
