{{/*
The prefix of all names. A Service's name starts with a letter and has no dot, and those of
StatefulSets and CronJobs have at most 52 characters. A hash keeps adjusted names distinct.
*/}}
{{- define "stockade.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-stockade") (contains "stockade" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
{{- $start := regexReplaceAll "^[^a-z]+" $name "" | replace "." "-" | trunc 33 | trimSuffix "-" -}}
{{- $name = print $start "-" (sha256sum .Release.Name | trunc 6) -}}
{{- end -}}
{{- .Values.fullnameOverride | default $name -}}
{{- end -}}

{{/* Selects the nodes, and not the pods of the jobs. */}}
{{- define "stockade.selector" -}}
app.kubernetes.io/name: stockade
stockade/cluster: {{ include "stockade.name" . }}
{{- end -}}

{{/* Ends with the labels, so that more can follow. */}}
{{- define "stockade.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "stockade.selector" . | nindent 2 }}
  app.kubernetes.io/instance: {{ quote .Release.Name }}
  app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* What stockade-kubernetes needs to know, as JSON. See src/cli/kubernetes/release.ts. */}}
{{- define "stockade.release" -}}
{{- $users := dict "monitor" (dict "perms" (list "metrics" "status")) -}}
{{- range $name, $user := .Values.users -}}
{{- if $user }}{{ $_ := set $users $name $user }}{{ end -}}
{{- end -}}
{{- /* A URL can hold a token as its user, in its query, or as a long part of its path. */ -}}
{{- $settings := .Values.settings | default dict -}}
{{- range list (get $settings "cdc.endpoint") (get ($settings.cdc | default dict) "endpoint") -}}
{{- if regexMatch "[?#@]|://[^/]*/.*[^/]{20}" (toString .) -}}
{{- fail "settings.cdc.endpoint may hold a token, and would be stored in a ConfigMap. Put the URL into a Secret, and set STOCKADE_CDC_ENDPOINT from it with extraEnv: see docs/guides/kubernetes.md." -}}
{{- end -}}
{{- end -}}
{{- $backups := dict -}}
{{- if .Values.backups.store -}}
{{- $backups = set (pick .Values.backups "interval" "keepFor" "rebuild") "store" "/etc/stockade/release/store.json" -}}
{{- end -}}
{{- toJson (dict
  "name" (include "stockade.name" .)
  "namespace" .Release.Namespace
  "clusterDomain" .Values.clusterDomain
  "voters" .Values.voters
  "readReplicas" .Values.readReplicas
  "certificates" .Values.certificates
  "users" $users
  "tokenLifetime" .Values.tokenLifetime
  "settings" $settings
  "backups" $backups) -}}
{{- end -}}

{{/* What all pods have in common. */}}
{{- define "stockade.pod" -}}
# A Service such as stockade-db would set variables that look like settings.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
  {{- range $key, $id := .Values.podSecurityContext }}
  {{ $key }}: {{ toJson $id }}
  {{- end }}
{{- end -}}

{{/* What all containers have in common. */}}
{{- define "stockade.container" -}}
image: "{{ required "Set image.repository to an image built from config/container/Containerfile." .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"" }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}
