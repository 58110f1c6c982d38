# promtool test rules config/prometheus/alerts.test.yaml
rule_files:
  - alerts.yaml
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - series: 'stockade_raft_role{role="leader",instance="n1"}'
        values: '1 1 1 0x20'
      - series: 'stockade_raft_role{role="leader",instance="n2"}'
        values: '0 0 0 0x6 1x20'
      - series: 'stockade_disk_free_bytes{instance="n3"}'
        values: '5e9x4 1.5e9x40 0.5e9x10'
      - series: 'stockade_certificate_left_seconds{instance="n1",file="peer"}'
        values: '1e6x300'
      - series: 'stockade_raft_follower_lag_entries{instance="n1",peer="n3"}'
        values: '20000x40 0x20'
      - series: 'stockade_peer_connected{instance="n1",peer="n3"}'
        values: '0x12 1x40'
      - series: 'stockade_log_sync_duration_seconds_bucket{instance="n3",le="0.1"}'
        values: '0+98x60'
      - series: 'stockade_log_sync_duration_seconds_bucket{instance="n3",le="0.25"}'
        values: '0+100x60'
      - series: 'stockade_log_sync_duration_seconds_bucket{instance="n3",le="+Inf"}'
        values: '0+100x60'
      - series: 'stockade_wal_bytes{instance="n2"}'
        values: '3e8x40 1e6x20'
      - series: 'stockade_connections_refused_total{instance="n1",port="peer",reason="certificate"}'
        values: '0+30x100'
      - series: 'stockade_raft_leader_changes_total{instance="n1"}'
        values: '1x4 2 3 4 5 6 7x20'
      - series: 'stockade_alarm{instance="n2",alarm="differs"}'
        values: '_x4 1x4'
      - series: 'stockade_alarm{instance="n1",alarm="renewer_missing"}'
        values: '1x40'
      - series: 'stockade_cdc_lag_entries{instance="n1"}'
        values: '50x10 20000x60 0x20'
      - series: 'stockade_raft_applied_index{instance="n3"}'
        values: '0+200x100'
      - series: 'stockade_changes_stored_index{instance="n3"}'
        values: '0+200x20 4000x80'
      - series: 'stockade_changes_gaps_total{instance="n2"}'
        values: '2x10 3x100'
    alert_rule_test:
      - eval_time: 30s
        alertname: StockadeNoLeader
        exp_alerts: []
      - eval_time: 75s
        alertname: StockadeNoLeader
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: The cluster has no leader and cannot accept writes
              action: "Run `stockade nodes` on any node. If the quorum is lost, see docs/guides/recovery.md."
      - eval_time: 5m
        alertname: StockadeNoLeader
        exp_alerts: []
      - eval_time: 3m
        alertname: StockadeDiskLow
        exp_alerts: []
      - eval_time: 8m
        alertname: StockadeDiskLow
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: n3 has less than 2 GiB of disk left
              action: Free disk space. Writes are refused below 1 GiB or 10%, whichever is less.
      - eval_time: 12m
        alertname: StockadeDiskFull
        exp_alerts:
          - exp_labels: { severity: page, instance: n3 }
            exp_annotations:
              summary: n3 is about to refuse writes
              action: Free space on the disk of its data directory.
      - eval_time: 90s
        alertname: StockadeAlarm
        exp_alerts:
          - exp_labels: { severity: page, instance: n2, alarm: differs }
            exp_annotations:
              summary: n2 has the alarm differs
              action: Run `stockade status` on that node.
          - exp_labels: { severity: ticket, instance: n1, alarm: renewer_missing }
            exp_annotations:
              summary: n1 has the alarm renewer_missing
              action: Start the voter that renews certificates, or appoint another. See docs/guides/certificates.md#appointing-another-voter
      - eval_time: 7m
        alertname: StockadeFollowerLags
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1, peer: n3 }
            exp_annotations:
              summary: n3 is more than 10,000 log entries behind
              action: Check its disk and network. It adds no redundancy until it has caught up.
      - eval_time: 12m
        alertname: StockadeFollowerLags
        exp_alerts: []
      - eval_time: 150s
        alertname: StockadeMemberNotConnected
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1, peer: n3 }
            exp_annotations:
              summary: n1 cannot reach n3
              action: Look for `peer not connected` in both logs. Check the network and the certificates.
      - eval_time: 10m
        alertname: StockadeSyncSlow
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: The disk of n3 has a 99th percentile fsync time above 100 ms
              action: Check the disk. Every write waits for an fsync on a majority of the nodes.
      - eval_time: 7m
        alertname: StockadeWriteAheadLogLarge
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n2 }
            exp_annotations:
              summary: The write-ahead log of n2 is not being checkpointed
              action: Long-running reads block checkpoints. The node cancels the oldest of them.
      - eval_time: 12m
        alertname: StockadeWriteAheadLogLarge
        exp_alerts: []
      - eval_time: 21m
        alertname: StockadePeerConnectionsRefused
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: Connections are being refused at the peer port of n1
              action: The log shows the source. Restrict this port to the cluster's nodes.
      - eval_time: 3m
        alertname: StockadeLeaderChanges
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 saw more than four leader changes in 15 minutes
              action: Check for slow disks, a slow network or CPU starvation. Search the logs for `role`.
      - eval_time: 12m
        alertname: StockadeChangesNotPosted
        exp_alerts: []
      - eval_time: 14m
        alertname: StockadeChangesNotPosted
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 has a webhook receiver that is over 10,000 entries behind
              action: "Check `cdc` in `/status`. Changes beyond `cdc.retentionBytes` are dropped; see docs/guides/change-capture.md."
      - eval_time: 5m
        alertname: StockadeChangesNotCaptured
        exp_alerts: []
      - eval_time: 13m
        alertname: StockadeChangesNotCaptured
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: n3 applies writes without capturing their changes
              action: See its log for the reason. The stream reports a `GAP` when capture resumes; other nodes have the changes.
      - eval_time: 2m
        alertname: StockadeChangesMissing
        exp_alerts: []
      - eval_time: 5m
        alertname: StockadeChangesMissing
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n2 }
            exp_annotations:
              summary: The change stream of n2 has a gap
              action: Consumers of this node receive a `GAP` and must read the tables again; docs/guides/change-capture.md has the reasons.

  - interval: 5m
    input_series:
      # n1 drills every five minutes. n2 has stopped after ten, and n3 has never succeeded.
      - series: 'stockade_backup_drill_last_success_timestamp_seconds{instance="n1"}'
        values: '0+300x30'
      - series: 'stockade_backup_drill_last_success_timestamp_seconds{instance="n2"}'
        values: '0 300 600x28'
      - series: 'stockade_backup_drill_last_success_timestamp_seconds{instance="n3"}'
        values: '0x30'
      - series: 'stockade_backup_drill_interval_seconds{instance="n1"}'
        values: '300x30'
      - series: 'stockade_backup_drill_interval_seconds{instance="n2"}'
        values: '300x30'
      - series: 'stockade_backup_drill_interval_seconds{instance="n3"}'
        values: '300x30'
      - series: 'stockade_backup_damaged_objects{instance="n1"}'
        values: '0x11 1x18'
    alert_rule_test:
      - eval_time: 2h
        alertname: StockadeRestoreDrillOverdue
        exp_alerts: []
      - eval_time: 145m
        alertname: StockadeRestoreDrillOverdue
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n2 }
            exp_annotations:
              summary: n2 knows of no successful restore drill in two intervals
              action: "See `backups.drill` in the leader's `/status`, and run `stockade backups verify`."
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: n3 knows of no successful restore drill in two intervals
              action: "See `backups.drill` in the leader's `/status`, and run `stockade backups verify`."
      - eval_time: 65m
        alertname: StockadeBackupDamaged
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 reports missing or corrupt objects in the backup store
              action: "`backups.damage` in `/status` lists them. Find out what changed them, such as a lifecycle rule."
      - eval_time: 2h
        alertname: StockadeBackupDamaged
        exp_alerts: []
  - interval: 1m
    input_series:
      - series: 'stockade_archive_unknown{instance="n1"}'
        values: '1 0 1 1'
      - series: 'stockade_node_ready{instance="n1"}'
        values: '1x3'
      - series: 'stockade_archive_unknown{instance="n2"}'
        values: '1x3'
      - series: 'stockade_node_ready{instance="n2"}'
        values: '0x3'
    alert_rule_test:
      - eval_time: 1m
        alertname: StockadeArchiveUnknown
        exp_alerts: []
      - eval_time: 3m
        alertname: StockadeArchiveUnknown
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 does not know whether new writes are archived
              action: "Check that the leader has the `backup.auto` settings, and reaches the store."
  - interval: 1m
    input_series:
      - series: stockade_alarm{instance="n1", alarm="users_differ"}
        values: 1x5
    alert_rule_test:
      - { eval_time: 2m, alertname: StockadeAlarm, exp_alerts: [] }
      - eval_time: 4m
        alertname: StockadeAlarm
        exp_alerts:
          - exp_labels: { severity: page, instance: n1, alarm: users_differ }
            exp_annotations:
              summary: n1 has the alarm users_differ
              action: Give all nodes the same auth file. A revoked credential may still work. See docs/guides/users.md#replicated-users
