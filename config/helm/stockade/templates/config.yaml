{{- if and .Release.IsInstall (not .Values.backups.store) (not .Values.backups.none) -}}
{{- fail "Set backups.store, or decline with backups.none=true. Without backups, a dropped table cannot be brought back: see docs/guides/kubernetes.md." -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "stockade.name" . }}
  {{- include "stockade.metadata" . | nindent 2 }}
data:
  release.json: {{ include "stockade.release" . | quote }}
  {{- if .Values.backups.store }}
  {{- $store := deepCopy .Values.backups.store }}
  {{- with .Values.backups.ca }}
  {{- $_ := set $store "ca" "/etc/stockade/release/store-ca.crt" }}
  store-ca.crt: {{ quote . }}
  {{- end }}
  store.json: {{ toJson $store | quote }}
  {{- end }}
