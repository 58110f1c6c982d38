# Alert rules. Severity `page` needs immediate attention; `ticket` can wait for working hours. They
# are tested with promtool and alerts.test.yaml.
#
# Nodes are one cluster if they agree in the labels job, cluster, namespace and stockade_cluster.
# Any of these may be absent: prometheus.yaml sets the first, and the Helm chart the last two.
groups:
  - name: stockade
    interval: 15s
    rules:
      - alert: StockadeNoLeader
        expr: sum by (job, cluster, namespace, stockade_cluster) (stockade_raft_role{role="leader"}) < 1
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "The cluster {{ or $labels.stockade_cluster $labels.cluster $labels.job }} has no leader and cannot accept writes"
          action: "Run `stockade nodes` on any node. If the quorum is lost, see docs/guides/recovery.md."
      - alert: StockadeNodeDown
        # A job with another name counts if its target has answered as a node.
        expr: >-
          up{job=~"stockade.*"} == 0
          or (up == 0 and on (job, instance) last_over_time(stockade_raft_role{role="leader"}[1d]))
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          action: "Run `stockade nodes` on another node. If it is down there too, restart it before another fails."
      - alert: StockadeNodeNotReady
        expr: stockade_node_ready == 0 unless stockade_raft_voter == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          action: "Run `stockade ready` on that node to see the reason."
      - alert: StockadeNodeNotReady
        # No write depends on a read replica.
        expr: stockade_node_ready == 0 and stockade_raft_voter == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          action: "Run `stockade ready` on that node to see the reason."
      - alert: StockadeTransactionsExpire
        expr: sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_transactions_total{result="expired"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A client of {{ or $labels.stockade_cluster $labels.cluster $labels.job }} left a transaction open until it expired, and other writes had to wait"
          action: "Run `stockade top --sort longest` for its user and last statement, or `stockade queries` while one is open. See docs/guides/monitoring.md#the-application-is-slow."
      - alert: StockadeWritesSlow
        # It waits for longer than a migration may take, and the minimum ignores a periodic job on an
        # idle cluster. Prometheus 3 writes the bound as 1.0.
        expr: >-
          sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_write_duration_seconds_count[2m]))
          - sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_write_duration_seconds_bucket{le=~"1|1.0"}[2m]))
          >= 6
          > sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_write_duration_seconds_count[2m])) / 10
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "More than a tenth of the writes to {{ or $labels.stockade_cluster $labels.cluster $labels.job }} take over a second"
          action: "Run `stockade queries` to see what holds the writer. See docs/guides/monitoring.md#the-application-is-slow."
      - alert: StockadeStatementsFail
        # Applications rely on constraints. The minimum ignores typing errors on an idle cluster.
        expr: >-
          sum by (job, cluster, namespace, stockade_cluster, code) (increase(stockade_statement_failures_total{code!="SQLITE_CONSTRAINT"}[2m])) >= 10
          > ignoring (code) group_left ()
          sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_statements_total[2m])) / 10
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "More than a tenth of the statements sent to {{ or $labels.stockade_cluster $labels.cluster $labels.job }} fail with {{ $labels.code }}"
          action: "Run `stockade top --sort errors` to see the statements and their users. See docs/guides/monitoring.md#statements-fail."
      - alert: StockadeRequestsDenied
        # These requests have no statements that could count as failed. Anyone who reaches the port
        # can send them, so they do not page. Some clients try each request without a login first.
        expr: >-
          sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_http_refusals_total{code=~"unauthenticated|too_many_attempts|permission_denied"}[2m])) >= 10
          > 2 * sum by (job, cluster, namespace, stockade_cluster) (increase(stockade_statements_total[2m]))
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "Most requests to {{ or $labels.stockade_cluster $labels.cluster $labels.job }} are denied, because of their credentials or permissions"
          action: "Run `grep -h denied data/audit/audit.log* | tail` in the directory of a node that clients use, to see their addresses and tokens. See docs/guides/monitoring.md#statements-fail."
      # A node refuses writes with less free space than this.
      - record: instance:stockade_disk_reserved_bytes
        expr: clamp_max(stockade_disk_total_bytes / 10, 1024 * 1024 * 1024)
      - record: instance:stockade_disk_usable_bytes
        expr: stockade_disk_free_bytes - instance:stockade_disk_reserved_bytes
      - alert: StockadeDiskLow
        expr: instance:stockade_disk_usable_bytes < 2 * stockade_database_bytes + 2 * instance:stockade_disk_reserved_bytes
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is running out of disk space for backups and snapshots, which need twice its database"
          action: "Run `stockade status` on that node to see the sizes. Free space or enlarge the disk. See docs/guides/sizing.md#disk."
      - alert: StockadeDiskFull
        # Little is left, or the rest will be gone in ten minutes. A backup quickly takes twice the
        # database and returns it, so the trend counts only beyond that, or near the end.
        expr: >-
          instance:stockade_disk_usable_bytes < instance:stockade_disk_reserved_bytes
          or instance:stockade_disk_usable_bytes < stockade_database_bytes / 10
          or (
            predict_linear(instance:stockade_disk_usable_bytes[2m], 600) < 0
            and (
              instance:stockade_disk_usable_bytes < stockade_database_bytes
              or max_over_time(stockade_disk_free_bytes[10m]) - stockade_disk_free_bytes
                > 2 * stockade_database_bytes + instance:stockade_disk_reserved_bytes
            )
          )
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up, and it is about to refuse writes"
          action: "Run `stockade status` on that node to see whether the database or other files fill it. See docs/guides/recovery.md#a-disk-is-full."
      - alert: StockadeCertificateExpires
        expr: stockade_certificate_left_seconds < 14 * 24 * 3600
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in less than two weeks
          action: "Run `stockade check` on that node to see which. Renew it with `stockade renew`, or the Helm chart's CronJob."
      - alert: StockadeCertificateExpiresSoon
        expr: stockade_certificate_left_seconds < 2 * 24 * 3600
        labels: { severity: page }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in less than two days
          action: "Run `stockade check` on that node to see which, and `stockade renew` or the Helm chart's CronJob now. A node with an expired certificate cannot connect."
      - alert: StockadeApplyLags
        expr: stockade_raft_lag_entries > 5000
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: The database of {{ $labels.instance }} does not keep up with its log
          action: "Run `stockade nodes` to see whether one long write is being applied. Otherwise check the disk. At 10,000 entries a leader refuses writes."
      - alert: StockadeFollowerLags
        expr: stockade_raft_follower_lag_entries > 10000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is more than 10,000 log entries behind"
          action: "Run `stockade nodes` to see its state and alarms. It adds no redundancy until it has caught up."
      - alert: StockadeMemberNotConnected
        expr: stockade_peer_connected == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
          action: "Run `stockade nodes` to see whether it is down. Otherwise look for `peer not connected` in both logs."
      - alert: StockadeSyncSlow
        expr: histogram_quantile(0.99, rate(stockade_log_sync_duration_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The disk of {{ $labels.instance }} has a 99th percentile fsync time above 100 ms
          action: "Run `iostat -x 1` on that machine to see the load of the disk. Every write waits for an fsync on a majority of the nodes."
      - alert: StockadeWriteAheadLogLarge
        expr: stockade_wal_bytes > 256 * 1024 * 1024
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The write-ahead log of {{ $labels.instance }} is not being checkpointed
          action: "Run `stockade queries` to see the long reads that block checkpoints. The node cancels the oldest of them."
      - alert: StockadeEventLoopBlocked
        expr: histogram_quantile(0.99, rate(stockade_process_loop_delay_seconds_bucket{process=~"node|api"}[5m])) > 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The process {{ $labels.process }} of {{ $labels.instance }} is blocked for half a second"
          action: "Run `vmstat 1` on that machine to see whether it lacks CPU or is swapping. A node that is blocked for longer loses its leadership."
      - alert: StockadePeerConnectionsRefused
        expr: sum without (port, reason) (rate(stockade_connections_refused_total{port="peer"}[10m])) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Connections are being refused at the peer port of {{ $labels.instance }}
          action: "Run `journalctl -u stockade` on that node to see their source. Restrict this port to the cluster's nodes."
      - alert: StockadeLeaderChanges
        expr: increase(stockade_raft_leader_changes_total[15m]) > 4
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} saw more than four leader changes in 15 minutes"
          action: "Run `journalctl -u stockade` on a former leader, and search for `role`. Check for slow disks, a slow network or CPU starvation."
      - alert: StockadeProcessRestarts
        expr: increase(stockade_process_restarts_total[15m]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "Processes of {{ $labels.instance }} are restarting repeatedly"
          action: "Run `journalctl -u stockade` on that node to see the process and the reason."
      - alert: StockadeArchiveBehind
        expr: stockade_archive_lag_seconds > 30
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reports writes that have not been archived for 30 seconds"
          action: "Run `stockade status` on the leader to see the lag and the error of the store. If all nodes are lost, so are these writes."
      - alert: StockadeArchiveUnknown
        # The lag is absent meanwhile. A rebuild is not ready, and is not archived yet.
        expr: stockade_archive_unknown == 1 and stockade_node_ready == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} does not know whether new writes are archived"
          action: "Run `stockade check` on the leader to see whether it has the `backup.auto` settings, and reaches the store."
      - alert: StockadeArchiveGap
        expr: increase(stockade_archive_gaps_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} could not continue the archive, and began a new timeline"
          action: "Run `stockade backups` to see the moments that can still be restored. See docs/guides/restoring.md."
      - alert: StockadeBackupDamaged
        expr: delta(stockade_backup_damaged_objects[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reports missing or corrupt objects in the backup store"
          action: "Run `stockade backups verify`, or see `backups.damage` in `/status`. Find out what changed them, such as a lifecycle rule."
      - alert: StockadeRestoreDrillOverdue
        expr: time() - stockade_backup_drill_last_success_timestamp_seconds > 2 * stockade_backup_drill_interval_seconds
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} knows of no successful restore drill in two intervals"
          action: "Run `stockade check` on the leader to see the last drill, and `stockade backups verify` to try one."
      - alert: StockadeChangesNotPosted
        expr: stockade_cdc_lag_entries > 10000
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has a webhook receiver that is over 10,000 entries behind"
          action: "Run `stockade status` on the leader to see the error of the receiver. Changes beyond `cdc.retentionBytes` are dropped. See docs/guides/change-capture.md."
      - alert: StockadeChangesNotCaptured
        expr: stockade_raft_applied_index - stockade_changes_stored_index > 1000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} applies writes without capturing their changes"
          action: "Run `journalctl -u stockade` on that node to see the reason. The stream reports a `GAP` when capture resumes; other nodes have the changes."
      - alert: StockadeChangesMissing
        expr: increase(stockade_changes_gaps_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: The change stream of {{ $labels.instance }} has a gap
          action: "Run `journalctl -u stockade` on that node to see the reason. Its consumers receive a `GAP` and must read the tables again. See docs/guides/change-capture.md."
      # Generated from src/base/telemetry/alarm-table.ts by `npm run generate`. Do not edit.
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="apply_stalled"} == 1
        for: 1m
        labels: { severity: page, alarm: apply_stalled }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. On one node, check its disk. On all, an entry never ends, and has to be neutralized. See docs/guides/recovery.md#an-entry-that-never-ends"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="apply_blocked"} == 1
        for: 1m
        labels: { severity: page, alarm: apply_blocked }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Finish the upgrade. If all nodes have the alarm, follow the guide. See docs/guides/recovery.md#an-entry-is-blocked"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="log_stalled"} == 1
        for: 1m
        labels: { severity: page, alarm: log_stalled }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. The disk is not responding. Check `dmesg`."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="writes_stalled"} == 1
        for: 2m
        labels: { severity: page, alarm: writes_stalled }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check the disk or the links that the message names. See docs/guides/operations.md#who-leads"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="link_stalled"} == 1
        for: 1m
        labels: { severity: page, alarm: link_stalled }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check the network between the nodes, its firewalls and its MTU. See docs/guides/operations.md#who-leads"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="disk_full"} == 1
        labels: { severity: page, alarm: disk_full }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Free disk space. See docs/guides/recovery.md#a-disk-is-full"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="files_missing"} == 1
        labels: { severity: page, alarm: files_missing }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Run `stockade backup` first, and restart no node before that. Then replace this node, or restore that backup if most nodes have the alarm. See docs/guides/recovery.md#files-were-deleted"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="quota_exceeded"} == 1
        labels: { severity: page, alarm: quota_exceeded }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Delete rows, or raise `db.quotaBytes` on every node."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="readers_failed"} == 1
        for: 1m
        labels: { severity: page, alarm: readers_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. The node cannot run SQL. If its program was deleted, install it again and restart. If the schema needs more memory, raise the setting that the alarm names."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="api_failed"} == 1
        for: 2m
        labels: { severity: page, alarm: api_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Find the cause of the exits in the log of the node. See docs/guides/operations.md#who-leads"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="outcomes_differ"} == 1
        labels: { severity: page, alarm: outcomes_differ }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check that the named replica is being repaired. Without a majority, choose the one to keep. See docs/guides/recovery.md#replicas-differ"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="content_differs"} == 1
        labels: { severity: page, alarm: content_differs }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check that the named replica is being repaired. Without a majority, choose the one to keep, or rebuild the damaged index. See docs/guides/recovery.md#replicas-differ"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="history_lost"} == 1
        labels: { severity: page, alarm: history_lost }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Find out which node was started from an old copy, and delete nothing until then. See docs/guides/recovery.md#a-node-was-started-from-an-old-copy"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="impossible_term"} == 1
        labels: { severity: page, alarm: impossible_term }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. The named peer is faulty or compromised. Remove it."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="archive_failed"} == 1
        for: 10m
        labels: { severity: page, alarm: archive_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the store. Writes continue, but only the nodes have them. See docs/guides/backups.md#when-the-store-is-down"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="archive_unknown"} == 1
        for: 10m
        labels: { severity: page, alarm: archive_unknown }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Give the leader the backup settings, or run `stockade transfer`. See docs/guides/backups.md#when-the-leader-does-not-archive"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="archive_forked"} == 1
        labels: { severity: page, alarm: archive_forked }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Two clusters, or a node and its copy, use one store, or the cluster has started without writes that the store has. Save the history that you do not keep, and discard it. See docs/guides/restoring.md#resolving-a-fork"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="rebuild_failed"} == 1
        labels: { severity: page, alarm: rebuild_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. A cluster that starts from a backup cannot go on. Follow the advice in the message. See docs/guides/restoring.md#rebuilding-a-cluster"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="audit_failed"} == 1
        for: 1m
        labels: { severity: page, alarm: audit_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Make the audit log writable, and check its disk. By default, audited operations fail until then."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="users_differ"} == 1
        for: 3m
        labels: { severity: page, alarm: users_differ }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Give all nodes the same auth file. A revoked credential may still work. See docs/guides/users.md#distributing-the-file-yourself"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="disk_slow"} == 1
        for: 2m
        labels: { severity: ticket, alarm: disk_slow }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check the health, the load and the I/O limits of the disk. See docs/guides/operations.md#who-leads"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="memory_low"} == 1
        labels: { severity: ticket, alarm: memory_low }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Give the node more memory. See docs/guides/sizing.md#memory"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="snapshot_failed"} == 1
        labels: { severity: ticket, alarm: snapshot_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the reason in the message. The snapshot is retried. See docs/guides/recovery.md#a-follower-gets-no-snapshot"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="quarantined"} == 1
        labels: { severity: ticket, alarm: quarantined }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. The node repairs itself with a snapshot. Find out why its data differed. See docs/guides/recovery.md#replicas-differ"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="removed"} == 1
        labels: { severity: ticket, alarm: removed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. This node is no longer a member. Stop it."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="peer_outdated"} == 1
        labels: { severity: ticket, alarm: peer_outdated }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. The named members are refused. Upgrade one minor release at a time, or all nodes at once. See docs/guides/upgrading.md#skipping-a-release"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="clock_differs"} == 1
        for: 2m
        labels: { severity: ticket, alarm: clock_differs }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix time synchronization. Writes take the current time from the leader. See docs/guides/operations.md#clocks"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="certificate_expiring"} == 1
        labels: { severity: ticket, alarm: certificate_expiring }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Renew the certificate or CA with the command in the message. See docs/guides/certificates.md"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="certificate_refused"} == 1
        labels: { severity: ticket, alarm: certificate_refused }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Correct the files in the message. The node uses the previous ones, and may not start again until then. See docs/guides/certificates.md#files"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="renewal_failed"} == 1
        labels: { severity: ticket, alarm: renewal_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the reason in the message. Renewal is retried. See docs/guides/certificates.md"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="renewer_missing"} == 1
        labels: { severity: ticket, alarm: renewer_missing }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Start the voter that renews certificates, or appoint another. See docs/guides/certificates.md#appointing-another-voter"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="handshakes_unbounded"} == 1
        labels: { severity: ticket, alarm: handshakes_unbounded }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Install Stockade with its optional package koffi, and restart. Until then, anyone who reaches a port can stall the node."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="token_expiring"} == 1
        labels: { severity: ticket, alarm: token_expiring }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Replace the token, then revoke it. Or renew the client certificate. See docs/guides/users.md"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="issuer_unreachable"} == 1
        for: 10m
        labels: { severity: ticket, alarm: issuer_unreachable }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Restore access to the issuer, or revoke its signers. Its tokens stop working 24 hours after the last successful fetch. See docs/guides/users.md#json-web-tokens"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="backup_failed"} == 1
        labels: { severity: ticket, alarm: backup_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the reason in the message. The backup is retried. See docs/guides/backups.md"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="store_failed"} == 1
        for: 10m
        labels: { severity: ticket, alarm: store_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the reason in the message. The check of the store is retried. See docs/guides/backups.md#automatic-checks"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="backup_damaged"} == 1
        labels: { severity: ticket, alarm: backup_damaged }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Find out what deleted, changed or withholds the objects in `backups.damage` of `/status`. The next backup clears the alarm. If it names a backup beyond the log, delete that and its manifest."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="drill_failed"} == 1
        labels: { severity: ticket, alarm: drill_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the reason in the message. The drill is retried. See docs/guides/backups.md#automatic-checks"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="store_not_shared"} == 1
        labels: { severity: ticket, alarm: store_not_shared }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check the store file, credentials and mount of this voter. If all followers have the alarm, check those of the leader. See docs/guides/backups.md#one-store-for-all-voters"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="cdc_failed"} == 1
        for: 2m
        labels: { severity: ticket, alarm: cdc_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Fix the receiver of the webhook, or its limit on the size of requests. Delivery is retried. See docs/guides/change-capture.md#an-entry-is-too-large"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="audit_changed"} == 1
        labels: { severity: ticket, alarm: audit_changed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Another program modified the audit log. Verify it, investigate, and restart the node."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="logging_failed"} == 1
        for: 2m
        labels: { severity: ticket, alarm: logging_failed }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check the program or disk that receives standard error. The node goes on serving, and may drop lines. See docs/guides/monitoring.md#logs"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="file_stalled"} == 1
        for: 2m
        labels: { severity: ticket, alarm: file_stalled }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Check the disk or mount of the file in the message. Until then, edits and renewals of that file take no effect."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="settings_differ"} == 1
        labels: { severity: ticket, alarm: settings_differ }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Give all voters the same value of the named setting. See docs/guides/cluster.md#settings-of-the-cluster"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm="auth_file_ignored"} == 1
        labels: { severity: ticket, alarm: auth_file_ignored }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message. Apply the edited auth file, or delete it to discard the edit. See docs/guides/users.md#replicated-users"
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm!~"apply_stalled|apply_blocked|log_stalled|writes_stalled|link_stalled|disk_full|files_missing|quota_exceeded|readers_failed|api_failed|outcomes_differ|content_differs|history_lost|impossible_term|archive_failed|archive_unknown|archive_forked|rebuild_failed|audit_failed|users_differ|disk_slow|memory_low|snapshot_failed|quarantined|removed|peer_outdated|clock_differs|certificate_expiring|certificate_refused|renewal_failed|renewer_missing|handshakes_unbounded|token_expiring|issuer_unreachable|backup_failed|store_failed|backup_damaged|drill_failed|store_not_shared|cdc_failed|audit_changed|logging_failed|file_stalled|settings_differ|auth_file_ignored"} == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade status` on that node to see the message."
      # End of the generated rules.
