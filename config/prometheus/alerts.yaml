# Alert rules. Severity `page` needs immediate attention; `ticket` can wait for working hours. They
# are tested with promtool and alerts.test.yaml.
groups:
  - name: stockade
    rules:
      - alert: StockadeNoLeader
        expr: sum(stockade_raft_role{role="leader"}) < 1
        for: 15s
        labels: { severity: page }
        annotations:
          summary: The cluster has no leader and cannot accept writes
          action: "Run `stockade nodes` on any node. If the quorum is lost, see docs/guides/recovery.md."
      - alert: StockadeNodeDown
        expr: up{job="stockade"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          action: A cluster of three tolerates one failure. Restart the node before another fails.
      - alert: StockadeNodeNotReady
        expr: stockade_node_ready == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          action: "Run `stockade status` on the node to see the reason."
      - alert: StockadeAlarm
        expr: stockade_alarm{alarm!~"settings_differ|renewer_missing|users_differ"} == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has an active alarm"
          action: "Run `stockade status`, and look up the alarm in docs/guides/monitoring.md."
      - alert: StockadeUsersDiffer
        expr: stockade_alarm{alarm="users_differ"} == 1
        # A new auth file does not reach all nodes at once.
        for: 3m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has other users than another node"
          action: Give all nodes the same auth file. A revoked credential may still work.
      - alert: StockadeVotersMisconfigured
        expr: stockade_alarm{alarm=~"settings_differ|renewer_missing"} == 1
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has the alarm {{ $labels.alarm }}"
          action: "Run `stockade check` on a voter."
      - alert: StockadeDiskLow
        expr: stockade_disk_free_bytes < 2 * 1024 * 1024 * 1024
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has less than 2 GiB of disk left"
          action: Free disk space. Writes are refused below 1 GiB or 10%, whichever is less.
      - alert: StockadeDiskFull
        expr: stockade_disk_free_bytes < 1024 * 1024 * 1024
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is about to refuse writes"
          action: Free space on the disk of its data directory.
      - alert: StockadeCertificateExpires
        expr: stockade_certificate_left_seconds < 14 * 24 * 3600
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in less than two weeks
          action: "`stockade renew`, or the Helm chart's CronJob; a running node reloads the new file automatically."
      - alert: StockadeCertificateExpiresSoon
        expr: stockade_certificate_left_seconds < 2 * 24 * 3600
        labels: { severity: page }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in less than two days
          action: "Run `stockade renew`, or the Helm chart's CronJob, now. A node with an expired certificate cannot connect."
      - alert: StockadeApplyLags
        expr: stockade_raft_lag_entries > 5000
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: The database of {{ $labels.instance }} does not keep up with its log
          action: At 10,000 entries a leader refuses writes. Check for a slow disk or a long write.
      - alert: StockadeFollowerLags
        expr: stockade_raft_follower_lag_entries > 10000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }} is more than 10,000 log entries behind"
          action: Check its disk and network. It adds no redundancy until it has caught up.
      - alert: StockadeMemberNotConnected
        expr: stockade_peer_connected == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
          action: Look for `peer not connected` in both logs. Check the network and the certificates.
      - alert: StockadeSyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(stockade_log_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The disk of {{ $labels.instance }} has a 99th percentile fsync time above 100 ms
          action: Check the disk. Every write waits for an fsync on a majority of the nodes.
      - alert: StockadeWriteAheadLogLarge
        expr: stockade_wal_bytes > 256 * 1024 * 1024
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: The write-ahead log of {{ $labels.instance }} is not being checkpointed
          action: Long-running reads block checkpoints. The node cancels the oldest of them.
      - alert: StockadeEventLoopBlocked
        expr: histogram_quantile(0.99, sum by (instance, process, le) (rate(stockade_process_loop_delay_seconds_bucket{process=~"node|api"}[5m]))) > 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The process {{ $labels.process }} of {{ $labels.instance }} is blocked for half a second"
          action: It has too little CPU, or memory is swapped out. A node that is blocked for longer loses its leadership.
      - alert: StockadePeerConnectionsRefused
        expr: sum by (instance) (rate(stockade_connections_refused_total{port="peer"}[10m])) > 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: Connections are being refused at the peer port of {{ $labels.instance }}
          action: The log shows the source. Restrict this port to the cluster's nodes.
      - alert: StockadeLeaderChanges
        expr: increase(stockade_raft_leader_changes_total[15m]) > 4
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} saw more than four leader changes in 15 minutes"
          action: Check for slow disks, a slow network or CPU starvation. Search the logs for `role`.
      - alert: StockadeProcessRestarts
        expr: increase(stockade_process_restarts_total[15m]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "Processes of {{ $labels.instance }} are restarting repeatedly"
          action: See the log of the node for the process and the reason.
      - alert: StockadeArchiveBehind
        expr: stockade_archive_lag_seconds > 30
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reports writes that have not been archived for 30 seconds"
          action: "Check the backup store, and `archive` in `/status`. If all nodes are lost, so are these writes."
      - alert: StockadeArchiveUnknown
        # The lag is absent meanwhile. A rebuild is not ready, and is not archived yet.
        expr: stockade_archive_unknown == 1 and on (instance) stockade_node_ready == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} does not know whether new writes are archived"
          action: "Check that the leader has the `backup.auto` settings, and reaches the store."
      - alert: StockadeArchiveGap
        expr: increase(stockade_archive_gaps_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} could not continue the archive, and began a new timeline"
          action: "`stockade backups` shows the moments that can still be restored; see docs/guides/point-in-time.md."
      - alert: StockadeBackupDamaged
        expr: delta(stockade_backup_damaged_objects[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reports missing or corrupt objects in the backup store"
          action: "`backups.damage` in `/status` lists them. Find out what changed them, such as a lifecycle rule."
      - alert: StockadeRestoreDrillOverdue
        expr: time() - stockade_backup_drill_last_success_timestamp_seconds > 2 * stockade_backup_drill_interval_seconds
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} knows of no successful restore drill in two intervals"
          action: "See `backups.drill` in the leader's `/status`, and run `stockade backups verify`."
      - alert: StockadeChangesNotPosted
        expr: stockade_cdc_lag_entries > 10000
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has a webhook receiver that is over 10,000 entries behind"
          action: "Check `cdc` in `/status`. Changes beyond `cdc.retentionBytes` are dropped; see docs/guides/change-capture.md."
      - alert: StockadeChangesNotCaptured
        expr: stockade_raft_applied_index - stockade_changes_stored_index > 1000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} applies writes without capturing their changes"
          action: See its log for the reason. The stream reports a `GAP` when capture resumes; other nodes have the changes.
      - alert: StockadeChangesMissing
        expr: increase(stockade_changes_gaps_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: The change stream of {{ $labels.instance }} has a gap
          action: Consumers of this node receive a `GAP` and must read the tables again; docs/guides/change-capture.md has the reasons.
