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
  # The rules in config/prometheus expect a job whose name begins with "stockade".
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
{{- $cluster := printf "namespace=%q, stockade_cluster=%q" .Release.Namespace $name }}
{{- $nodes := printf "{%s}" $cluster }}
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
        - alert: StockadePodCertificateExpires
          expr: stockade_certificate_left_seconds{{ $nodes }} < 2 * 24 * 3600 and on (namespace, pod) stockade_alarm{alarm="certificate_expiring", {{ $cluster }}} == 1
          labels: { severity: page }
          annotations:
            summary: {{ quote "A certificate of {{ $labels.pod }} expires in less than two days" }}
            action: Run `stockade check` in that pod to see which, and the CronJob {{ $name }}-renew now. A node with an expired certificate cannot connect.
        - alert: StockadePodsNotReady
          expr: (sum(stockade_node_ready{{ $nodes }} and stockade_raft_voter == 1) or vector(0)) < {{ .Values.voters }}
          for: 5m
          labels: { severity: page, namespace: {{ quote .Release.Namespace }}, stockade_cluster: {{ $name }} }
          annotations:
            summary: Voters of {{ $name }} are not ready, or cannot be scraped
            action: Run `kubectl -n {{ .Release.Namespace }} logs POD` to see what a pod waits for.
        - alert: StockadePodsNotReady
          # No write depends on a read replica.
          expr: (sum(stockade_node_ready{{ $nodes }} and stockade_raft_voter == 0) or vector(0)) < {{ .Values.readReplicas }}
          for: 5m
          labels: { severity: ticket, namespace: {{ quote .Release.Namespace }}, stockade_cluster: {{ $name }} }
          annotations:
            summary: Read replicas of {{ $name }} are not ready, or cannot be scraped
            action: Run `kubectl -n {{ .Release.Namespace }} logs POD` to see what a pod waits for.
        - alert: StockadeRenewalStopped
          # Also fires if the CronJob is suspended, is deleted or has never succeeded.
          expr: absent(time() - kube_cronjob_status_last_successful_time{{ $cronJob }} < 3600)
          for: 2h
          labels: { severity: ticket, namespace: {{ quote .Release.Namespace }}, stockade_cluster: {{ $name }} }
          annotations:
            summary: The CronJob {{ $name }}-renew has not succeeded for hours, so certificates and tokens will expire
            action: kubectl -n {{ .Release.Namespace }} logs -l stockade/job={{ $name }}-renew
        # Generated from src/base/telemetry/alarm-table.ts by `npm run generate`. Do not edit.
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="apply_stalled", {{ $cluster }}} == 1
          for: 1m
          labels: { severity: page, alarm: apply_stalled }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. On one node, check its disk. On all, an entry never ends, and has to be neutralized. See docs/guides/recovery.md#an-entry-that-never-ends"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="apply_blocked", {{ $cluster }}} == 1
          for: 1m
          labels: { severity: page, alarm: apply_blocked }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Finish the upgrade. If all nodes have the alarm, follow the guide. See docs/guides/recovery.md#an-entry-is-blocked"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="log_stalled", {{ $cluster }}} == 1
          for: 1m
          labels: { severity: page, alarm: log_stalled }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. The disk is not responding. Check `dmesg`."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="writes_stalled", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: page, alarm: writes_stalled }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check the disk or the links that the message names. See docs/guides/operations.md#who-leads"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="link_stalled", {{ $cluster }}} == 1
          for: 1m
          labels: { severity: page, alarm: link_stalled }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check the network between the nodes, its firewalls and its MTU. See docs/guides/operations.md#who-leads"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="disk_full", {{ $cluster }}} == 1
          labels: { severity: page, alarm: disk_full }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Free disk space. See docs/guides/recovery.md#a-disk-is-full"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="files_missing", {{ $cluster }}} == 1
          labels: { severity: page, alarm: files_missing }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Run `stockade backup` first, and restart no node before that. Then replace this node, or restore that backup if most nodes have the alarm. See docs/guides/recovery.md#files-were-deleted"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="quota_exceeded", {{ $cluster }}} == 1
          labels: { severity: page, alarm: quota_exceeded }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Delete rows, or raise `db.quotaBytes` on every node."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="readers_failed", {{ $cluster }}} == 1
          for: 1m
          labels: { severity: page, alarm: readers_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. The node cannot run SQL. If its program was deleted, install it again and restart. If the schema needs more memory, raise the setting that the alarm names."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="api_failed", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: page, alarm: api_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Find the cause of the exits in the log of the node. See docs/guides/operations.md#who-leads"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="outcomes_differ", {{ $cluster }}} == 1
          labels: { severity: page, alarm: outcomes_differ }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check that the named replica is being repaired. Without a majority, choose the one to keep. See docs/guides/recovery.md#replicas-differ"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="content_differs", {{ $cluster }}} == 1
          labels: { severity: page, alarm: content_differs }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check that the named replica is being repaired. Without a majority, choose the one to keep, or rebuild the damaged index. See docs/guides/recovery.md#replicas-differ"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="history_lost", {{ $cluster }}} == 1
          labels: { severity: page, alarm: history_lost }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Find out which node was started from an old copy, and delete nothing until then. See docs/guides/recovery.md#a-node-was-started-from-an-old-copy"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="impossible_term", {{ $cluster }}} == 1
          labels: { severity: page, alarm: impossible_term }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. The named peer is faulty or compromised. Remove it."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="archive_failed", {{ $cluster }}} == 1
          for: 10m
          labels: { severity: page, alarm: archive_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the store. Writes continue, but only the nodes have them. See docs/guides/backups.md#when-the-store-is-down"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="archive_unknown", {{ $cluster }}} == 1
          for: 10m
          labels: { severity: page, alarm: archive_unknown }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Give the leader the backup settings, or run `stockade transfer`. See docs/guides/backups.md#when-the-leader-does-not-archive"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="archive_forked", {{ $cluster }}} == 1
          labels: { severity: page, alarm: archive_forked }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Two clusters, or a node and its copy, use one store, or the cluster has started without writes that the store has. Save the history that you do not keep, and discard it. See docs/guides/restoring.md#resolving-a-fork"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="rebuild_failed", {{ $cluster }}} == 1
          labels: { severity: page, alarm: rebuild_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. A cluster that starts from a backup cannot go on. Follow the advice in the message. See docs/guides/restoring.md#rebuilding-a-cluster"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="audit_failed", {{ $cluster }}} == 1
          for: 1m
          labels: { severity: page, alarm: audit_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Make the audit log writable, and check its disk. By default, audited operations fail until then."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="users_differ", {{ $cluster }}} == 1
          for: 3m
          labels: { severity: page, alarm: users_differ }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Give all nodes the same auth file. A revoked credential may still work. See docs/guides/users.md#distributing-the-file-yourself"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="disk_slow", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: ticket, alarm: disk_slow }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check the health, the load and the I/O limits of the disk. See docs/guides/operations.md#who-leads"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="memory_low", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: memory_low }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Give the node more memory. See docs/guides/sizing.md#memory"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="snapshot_failed", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: snapshot_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the reason in the message. The snapshot is retried. See docs/guides/recovery.md#a-follower-gets-no-snapshot"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="quarantined", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: quarantined }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. The node repairs itself with a snapshot. Find out why its data differed. See docs/guides/recovery.md#replicas-differ"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="removed", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: removed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. This node is no longer a member. Stop it."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="peer_outdated", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: peer_outdated }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. The named members are refused. Upgrade one minor release at a time, or all nodes at once. See docs/guides/upgrading.md#skipping-a-release"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="clock_differs", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: ticket, alarm: clock_differs }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix time synchronization. Writes take the current time from the leader. See docs/guides/operations.md#clocks"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="certificate_expiring", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: certificate_expiring }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Renew the certificate or CA with the command in the message. See docs/guides/certificates.md"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="certificate_refused", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: certificate_refused }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Correct the files in the message. The node uses the previous ones, and may not start again until then. See docs/guides/certificates.md#files"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="renewal_failed", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: renewal_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the reason in the message. Renewal is retried. See docs/guides/certificates.md"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="renewer_missing", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: renewer_missing }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Start the voter that renews certificates, or appoint another. See docs/guides/certificates.md#appointing-another-voter"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="handshakes_unbounded", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: handshakes_unbounded }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Install Stockade with its optional package koffi, and restart. Until then, anyone who reaches a port can stall the node."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="token_expiring", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: token_expiring }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Replace the token, then revoke it. Or renew the client certificate. See docs/guides/users.md"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="issuer_unreachable", {{ $cluster }}} == 1
          for: 10m
          labels: { severity: ticket, alarm: issuer_unreachable }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Restore access to the issuer, or revoke its signers. Its tokens stop working 24 hours after the last successful fetch. See docs/guides/users.md#json-web-tokens"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="backup_failed", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: backup_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the reason in the message. The backup is retried. See docs/guides/backups.md"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="store_failed", {{ $cluster }}} == 1
          for: 10m
          labels: { severity: ticket, alarm: store_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the reason in the message. The check of the store is retried. See docs/guides/backups.md#automatic-checks"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="backup_damaged", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: backup_damaged }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Find out what deleted, changed or withholds the objects in `backups.damage` of `/status`. The next backup clears the alarm. If it names a backup beyond the log, delete that and its manifest."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="drill_failed", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: drill_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the reason in the message. The drill is retried. See docs/guides/backups.md#automatic-checks"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="store_not_shared", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: store_not_shared }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check the store file, credentials and mount of this voter. If all followers have the alarm, check those of the leader. See docs/guides/backups.md#one-store-for-all-voters"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="cdc_failed", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: ticket, alarm: cdc_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Fix the receiver of the webhook, or its limit on the size of requests. Delivery is retried. See docs/guides/change-capture.md#an-entry-is-too-large"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="audit_changed", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: audit_changed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Another program modified the audit log. Verify it, investigate, and restart the node."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="logging_failed", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: ticket, alarm: logging_failed }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check the program or disk that receives standard error. The node goes on serving, and may drop lines. See docs/guides/monitoring.md#logs"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="file_stalled", {{ $cluster }}} == 1
          for: 2m
          labels: { severity: ticket, alarm: file_stalled }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Check the disk or mount of the file in the message. Until then, edits and renewals of that file take no effect."
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="settings_differ", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: settings_differ }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Give all voters the same value of the named setting. See docs/guides/cluster.md#settings-of-the-cluster"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm="auth_file_ignored", {{ $cluster }}} == 1
          labels: { severity: ticket, alarm: auth_file_ignored }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message. Apply the edited auth file, or delete it to discard the edit. See docs/guides/users.md#replicated-users"
        - alert: StockadePodAlarm
          expr: stockade_alarm{alarm!~"apply_stalled|apply_blocked|log_stalled|writes_stalled|link_stalled|disk_full|files_missing|quota_exceeded|readers_failed|api_failed|outcomes_differ|content_differs|history_lost|impossible_term|archive_failed|archive_unknown|archive_forked|rebuild_failed|audit_failed|users_differ|disk_slow|memory_low|snapshot_failed|quarantined|removed|peer_outdated|clock_differs|certificate_expiring|certificate_refused|renewal_failed|renewer_missing|handshakes_unbounded|token_expiring|issuer_unreachable|backup_failed|store_failed|backup_damaged|drill_failed|store_not_shared|cdc_failed|audit_changed|logging_failed|file_stalled|settings_differ|auth_file_ignored", {{ $cluster }}} == 1
          labels: { severity: page }
          annotations:
            summary: {{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}
            action: "Run `stockade status` in that pod to see the message."
        # End of the generated rules.
{{- end }}
