{{/*
The templates of the two jobs take a dictionary: `root`, the `name` of the job's objects, their
`annotations`, and `isSetup`.
*/}}

{{- define "stockade.jobMetadata" -}}
metadata:
  name: {{ .name }}
  annotations: {{ toJson .annotations }}
  {{- include "stockade.metadata" .root | nindent 2 }}
{{- end -}}

{{/* A job's account, and what it may do. */}}
{{- define "stockade.jobAccess" -}}
{{- $release := include "stockade.release" .root | fromJson -}}
apiVersion: v1
kind: ServiceAccount
{{ include "stockade.jobMetadata" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "stockade.jobMetadata" . }}
rules:
  # Kubernetes cannot limit this verb to names.
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - { apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [{{ $release.name }}-https] }
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, update]
    resourceNames:
      - {{ $release.name }}-auth
      - {{ $release.name }}-admin
      {{- range $user, $_ := $release.users }}
      - {{ $release.name }}-{{ $user }}
      {{- end }}
      {{- if not $release.certificates.supplied }}
      - {{ $release.name }}-https
      {{- range until (int $release.voters) }}
      - {{ $release.name }}-{{ . }}-peer
      {{- end }}
      {{- range until (int $release.readReplicas) }}
      - {{ $release.name }}-replica-{{ . }}-peer
      {{- end }}
  # Without update, no job can replace the CAs.
  - { apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [{{ $release.name }}-authority] }
      {{- end }}
  {{- if .isSetup }}
  - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get] }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "stockade.jobMetadata" . }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name }} }
subjects:
  - { kind: ServiceAccount, name: {{ .name }}, namespace: {{ quote .root.Release.Namespace }} }
{{- if .root.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "stockade.jobMetadata" . }}
spec:
  podSelector:
    matchLabels: { stockade/job: {{ .name }} }
  policyTypes: [Ingress, Egress]
  # The chart cannot know the address of the Kubernetes API.
  egress: [{}]
{{- end }}
{{- end -}}

{{- define "stockade.jobSpec" -}}
backoffLimit: 3
activeDeadlineSeconds: 600
# Another attempt does not help after a safety check (5) or with invalid settings (78).
podFailurePolicy:
  rules:
    - action: FailJob
      onExitCodes: { operator: In, values: [5, 78] }
template:
  metadata:
    labels:
      stockade/cluster: {{ include "stockade.name" .root }}
      stockade/job: {{ .name }}
  spec:
    {{- include "stockade.pod" .root | nindent 4 }}
    serviceAccountName: {{ .name }}
    restartPolicy: Never
    containers:
      - name: issue
        {{- include "stockade.container" .root | nindent 8 }}
        command:
          - stockade-kubernetes
          - issue
          {{- if .isSetup }}
          - --check
          {{- end }}
          # A hook runs before the ConfigMap is applied. In plain text, Kubernetes would expand "$".
          - {{ include "stockade.release" .root | b64enc }}
        resources: {{ toJson .root.Values.toolResources }}
        volumeMounts:
          - { name: tmp, mountPath: /tmp }
    volumes:
      - name: tmp
        emptyDir: { medium: Memory, sizeLimit: 16Mi }
{{- end -}}
