{{- $name := include "stockade.name" . }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  {{- include "stockade.metadata" . | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The rules in config/prometheus expect job="stockade".
  jobLabel: app.kubernetes.io/name
  podTargetLabels: [stockade/cluster]
  selector:
    matchLabels:
      {{- include "stockade.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      authorization:
        credentials: { name: {{ $name }}-monitor, key: token }
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: { name: {{ $name }}-monitor, key: ca.crt }
{{- end }}
{{- if .Values.monitoring.prometheusRule }}
{{- $nodes := printf "{namespace=%q, stockade_cluster=%q}" .Release.Namespace $name }}
{{- $cronJob := printf "{namespace=%q, cronjob=\"%s-renew\"}" .Release.Namespace $name }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "stockade.metadata" . | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    - name: {{ $name }}
      rules:
        - alert: StockadePodAlarm
          expr: stockade_alarm{{ $nodes }} == 1
          for: 1m
          labels: { severity: page }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: Look it up in docs/guides/monitoring.md.
        - alert: StockadePodsNotReady
          expr: (sum(stockade_node_ready{{ $nodes }}) or vector(0)) < {{ add .Values.voters .Values.readReplicas }}
          for: 5m
          labels: { severity: page, namespace: {{ quote .Release.Namespace }}, stockade_cluster: {{ $name }} }
          annotations:
            summary: Pods of {{ $name }} are not ready, or cannot be scraped
            action: The log of a pod says what it waits for.
        - alert: StockadeRenewalStopped
          # Also fires if the CronJob is suspended, is deleted or has never succeeded.
          expr: absent(time() - kube_cronjob_status_last_successful_time{{ $cronJob }} < 3600)
          for: 2h
          labels: { severity: ticket, namespace: {{ quote .Release.Namespace }}, stockade_cluster: {{ $name }} }
          annotations:
            summary: The CronJob {{ $name }}-renew has not succeeded for hours, so certificates and tokens will expire
            action: kubectl -n {{ .Release.Namespace }} logs -l stockade/job={{ $name }}-renew
{{- end }}
