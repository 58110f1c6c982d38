{{- $job := dict "root" . "name" (print (include "stockade.name" .) "-renew") "annotations" dict "isSetup" false }}
{{ include "stockade.jobAccess" $job }}
---
apiVersion: batch/v1
kind: CronJob
{{ include "stockade.jobMetadata" $job }}
spec:
  # Several runs fall between the time when a renewal is due and its alarm.
  {{- if hasSuffix "m" .Values.certificates.lifetime }}
  schedule: "* * * * *"
  {{- else if or (hasSuffix "h" .Values.certificates.lifetime) (hasSuffix "h" .Values.tokenLifetime) }}
  schedule: "*/5 * * * *"
  {{- else }}
  schedule: "17 * * * *"
  {{- end }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      {{- include "stockade.jobSpec" $job | nindent 6 }}
