{{- /* Checks a release and creates its Secrets before Helm applies anything else. */}}
{{- $hook := dict
  "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback"
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $job := dict "root" . "name" (print (include "stockade.name" .) "-setup") "annotations" $hook "isSetup" true }}
{{- $spec := include "stockade.jobSpec" $job }}
{{ include "stockade.jobAccess" $job }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # kubectl apply cannot change a Job, so another one needs another name.
  name: {{ $job.name }}-{{ sha256sum $spec | trunc 6 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "1"
    helm.sh/hook-output-log-policy: hook-failed
  {{- include "stockade.metadata" . | nindent 2 }}
spec:
  ttlSecondsAfterFinished: 3600
  {{- $spec | nindent 2 }}
