# promtool test rules config/prometheus/alerts.test.yaml
rule_files:
  - alerts.yaml
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - series: 'stockade_raft_role{role="leader",job="stockade",instance="n1"}'
        values: '1 1 1 0x20'
      - series: 'stockade_raft_role{role="leader",job="stockade",instance="n2"}'
        values: '0 0 0 0x6 1x20'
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
          - exp_labels: { severity: page, job: stockade }
            exp_annotations:
              summary: The cluster stockade has no leader and cannot accept writes
              action: "Run `stockade nodes` on any node. If the quorum is lost, see docs/guides/recovery.md."
      - eval_time: 5m
        alertname: StockadeNoLeader
        exp_alerts: []
      - eval_time: 90s
        alertname: StockadeAlarm
        exp_alerts:
          - exp_labels: { severity: page, instance: n2, alarm: differs }
            exp_annotations:
              summary: n2 has the alarm differs
              action: Run `stockade status` on that node to see the message.
          - exp_labels: { severity: ticket, instance: n1, alarm: renewer_missing }
            exp_annotations:
              summary: n1 has the alarm renewer_missing
              action: Run `stockade status` on that node to see the message. Start the voter that renews certificates, or appoint another. See docs/guides/certificates.md#appointing-another-voter
      - eval_time: 7m
        alertname: StockadeFollowerLags
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1, peer: n3 }
            exp_annotations:
              summary: n3 is more than 10,000 log entries behind
              action: "Run `stockade nodes` to see its state and alarms. It adds no redundancy until it has caught up."
      - eval_time: 12m
        alertname: StockadeFollowerLags
        exp_alerts: []
      - eval_time: 150s
        alertname: StockadeMemberNotConnected
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1, peer: n3 }
            exp_annotations:
              summary: n1 cannot reach n3
              action: "Run `stockade nodes` to see whether it is down. Otherwise look for `peer not connected` in both logs."
      - eval_time: 10m
        alertname: StockadeSyncSlow
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: The disk of n3 has a 99th percentile fsync time above 100 ms
              action: "Run `iostat -x 1` on that machine to see the load of the disk. Every write waits for an fsync on a majority of the nodes."
      - eval_time: 7m
        alertname: StockadeWriteAheadLogLarge
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n2 }
            exp_annotations:
              summary: The write-ahead log of n2 is not being checkpointed
              action: "Run `stockade queries` to see the long reads that block checkpoints. The node cancels the oldest of them."
      - eval_time: 12m
        alertname: StockadeWriteAheadLogLarge
        exp_alerts: []
      - eval_time: 21m
        alertname: StockadePeerConnectionsRefused
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: Connections are being refused at the peer port of n1
              action: "Run `journalctl -u stockade` on that node to see their source. Restrict this port to the cluster's nodes."
      - eval_time: 3m
        alertname: StockadeLeaderChanges
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 saw more than four leader changes in 15 minutes
              action: "Run `journalctl -u stockade` on a former leader, and search for `role`. Check for slow disks, a slow network or CPU starvation."
      - eval_time: 12m
        alertname: StockadeChangesNotPosted
        exp_alerts: []
      - eval_time: 14m
        alertname: StockadeChangesNotPosted
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 has a webhook receiver that is over 10,000 entries behind
              action: "Run `stockade status` on the leader to see the error of the receiver. Changes beyond `cdc.retentionBytes` are dropped. See docs/guides/change-capture.md."
      - eval_time: 5m
        alertname: StockadeChangesNotCaptured
        exp_alerts: []
      - eval_time: 13m
        alertname: StockadeChangesNotCaptured
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: n3 applies writes without capturing their changes
              action: "Run `journalctl -u stockade` on that node to see the reason. The stream reports a `GAP` when capture resumes; other nodes have the changes."
      - eval_time: 2m
        alertname: StockadeChangesMissing
        exp_alerts: []
      - eval_time: 5m
        alertname: StockadeChangesMissing
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n2 }
            exp_annotations:
              summary: The change stream of n2 has a gap
              action: "Run `journalctl -u stockade` on that node to see the reason. Its consumers receive a `GAP` and must read the tables again. See docs/guides/change-capture.md."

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
              action: "Run `stockade check` on the leader to see the last drill, and `stockade backups verify` to try one."
          - exp_labels: { severity: ticket, instance: n3 }
            exp_annotations:
              summary: n3 knows of no successful restore drill in two intervals
              action: "Run `stockade check` on the leader to see the last drill, and `stockade backups verify` to try one."
      - eval_time: 65m
        alertname: StockadeBackupDamaged
        exp_alerts:
          - exp_labels: { severity: ticket, instance: n1 }
            exp_annotations:
              summary: n1 reports missing or corrupt objects in the backup store
              action: "Run `stockade backups verify`, or see `backups.damage` in `/status`. Find out what changed them, such as a lifecycle rule."
      - eval_time: 2h
        alertname: StockadeBackupDamaged
        exp_alerts: []
  - interval: 1m
    input_series:
      - { series: 'stockade_node_ready{instance="n1"}', values: "0x3" }
      - { series: 'stockade_raft_voter{instance="n1"}', values: "1x3" }
      - { series: 'stockade_node_ready{instance="r1"}', values: "0x3" }
      - { series: 'stockade_raft_voter{instance="r1"}', values: "0x3" }
    promql_expr_test:
      - eval_time: 3m
        expr: count by (instance, severity) (ALERTS{alertname="StockadeNodeNotReady"})
        exp_samples:
          - { labels: '{instance="n1", severity="page"}', value: 1 }
          - { labels: '{instance="r1", severity="ticket"}', value: 1 }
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
              action: "Run `stockade check` on the leader to see whether it has the `backup.auto` settings, and reaches the store."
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
              action: Run `stockade status` on that node to see the message. Give all nodes the same auth file. A revoked credential may still work. See docs/guides/users.md#distributing-the-file-yourself

  # Clusters are told apart by job, by cluster, or by the labels of the Helm chart.
  - interval: 15s
    input_series:
      - series: 'stockade_raft_role{role="leader",job="stockade",instance="a1",zone="1"}'
        values: '1x20'
      - series: 'stockade_raft_role{role="leader",job="stockade",instance="a2",zone="2"}'
        values: '0x20'
      - series: 'stockade_raft_role{role="leader",job="blog",instance="b1"}'
        values: '0x20'
      - series: 'stockade_raft_role{role="leader",job="blog",instance="b2"}'
        values: '1x2 stale'
      - series: 'stockade_raft_role{role="leader",job="stockade",cluster="wiki",instance="c1"}'
        values: '0x20'
      - series: 'stockade_raft_role{role="leader",job="stockade",namespace="x",stockade_cluster="db",instance="d1"}'
        values: '1x20'
      - series: 'stockade_raft_role{role="leader",job="stockade",namespace="y",stockade_cluster="db",instance="e1"}'
        values: '0x20'
      - series: 'up{job="blog",instance="b2"}'
        values: '1x2 0x20'
      - series: 'up{job="stockade-new",instance="f1"}'
        values: '0x20'
      - series: 'up{job="nginx",instance="b2"}'
        values: '0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="StockadeNoLeader", alertstate="firing"} * 1
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="StockadeNoLeader", alertstate="firing", severity="page", job="blog"}'
            value: 1
          - labels: '{alertname="StockadeNoLeader", alertstate="firing", severity="page", job="stockade", cluster="wiki"}'
            value: 1
          - labels: '{alertname="StockadeNoLeader", alertstate="firing", severity="page", job="stockade", namespace="y", stockade_cluster="db"}'
            value: 1
      - expr: ALERTS{alertname="StockadeNodeDown", alertstate="firing"} * 1
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="StockadeNodeDown", alertstate="firing", severity="page", job="blog", instance="b2"}'
            value: 1
          - labels: '{alertname="StockadeNodeDown", alertstate="firing", severity="page", job="stockade-new", instance="f1"}'
            value: 1

  # Only a lasting, high share of failures pages, and constraints never do.
  - interval: 15s
    input_series:
      - series: 'stockade_statements_total{job="broken"}'
        values: '0+30x40'
      - series: 'stockade_statement_failures_total{job="broken",code="SQLITE_ERROR"}'
        values: '0+30x40'
      - series: 'stockade_statements_total{job="denied"}'
        values: '0+1000x40'
      - series: 'stockade_statement_failures_total{job="denied",code="permission_denied"}'
        values: '0+200x40'
      - series: 'stockade_statements_total{job="duplicates"}'
        values: '0+1000x40'
      - series: 'stockade_statement_failures_total{job="duplicates",code="SQLITE_CONSTRAINT"}'
        values: '0+1000x40'
      - series: 'stockade_statements_total{job="busy"}'
        values: '0+100000x40'
      - series: 'stockade_statement_failures_total{job="busy",code="SQLITE_ERROR"}'
        values: '0+1000x40'
      - series: 'stockade_statements_total{job="typing"}'
        values: '0+1x40'
      - series: 'stockade_statement_failures_total{job="typing",code="SQLITE_ERROR"}'
        values: '0+1x40'
      - series: 'stockade_statements_total{job="burst"}'
        values: '0x3 500x40'
      - series: 'stockade_statement_failures_total{job="burst",code="no_leader"}'
        values: '0x3 500x40'
    promql_expr_test:
      - expr: ALERTS{alertname="StockadeStatementsFail", alertstate="firing"} * 1
        eval_time: 150s
        exp_samples:
          - labels: '{alertname="StockadeStatementsFail", alertstate="firing", severity="page", job="broken", code="SQLITE_ERROR"}'
            value: 1
          - labels: '{alertname="StockadeStatementsFail", alertstate="firing", severity="page", job="denied", code="permission_denied"}'
            value: 1
      - expr: ALERTS{alertname="StockadeStatementsFail", alertstate="firing"} * 1
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="StockadeStatementsFail", alertstate="firing", severity="page", job="broken", code="SQLITE_ERROR"}'
            value: 1
          - labels: '{alertname="StockadeStatementsFail", alertstate="firing", severity="page", job="denied", code="permission_denied"}'
            value: 1

  # A deployment with a wrong credential makes a ticket. A challenge before each login does not.
  - interval: 15s
    input_series:
      - series: 'stockade_statements_total{job="revoked"}'
        values: '500x40'
      - series: 'stockade_http_refusals_total{job="revoked",code="unauthenticated"}'
        values: '0+30x40'
      - series: 'stockade_statements_total{job="throttled"}'
        values: '0+1x40'
      - series: 'stockade_http_refusals_total{job="throttled",code="too_many_attempts"}'
        values: '0+30x40'
      - series: 'stockade_statements_total{job="challenged"}'
        values: '0+30x40'
      - series: 'stockade_http_refusals_total{job="challenged",code="unauthenticated"}'
        values: '0+30x40'
      - series: 'stockade_statements_total{job="typing"}'
        values: '0x40'
      - series: 'stockade_http_refusals_total{job="typing",code="unauthenticated"}'
        values: '0+1x40'
    promql_expr_test:
      - expr: ALERTS{alertname="StockadeRequestsDenied", alertstate="firing"} * 1
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="StockadeRequestsDenied", alertstate="firing", severity="ticket", job="revoked"}'
            value: 1
          - labels: '{alertname="StockadeRequestsDenied", alertstate="firing", severity="ticket", job="throttled"}'
            value: 1

  # Slow writes page if they last, and one expired transaction makes a ticket.
  - interval: 15s
    input_series:
      - series: 'stockade_write_duration_seconds_count{job="blocked"}'
        values: '0+10x80'
      - series: 'stockade_write_duration_seconds_bucket{job="blocked",le="1.0"}'
        values: '0+5x80'
      - series: 'stockade_write_duration_seconds_count{job="outliers"}'
        values: '0+100x80'
      - series: 'stockade_write_duration_seconds_bucket{job="outliers",le="1"}'
        values: '0+98x80'
      - series: 'stockade_write_duration_seconds_count{job="migration"}'
        values: '0+10x80'
      - series: 'stockade_write_duration_seconds_bucket{job="migration",le="1"}'
        values: '0x8 10+10x70'
      - series: 'stockade_write_duration_seconds_count{job="periodic"}'
        values: '0+0.25x80'
      - series: 'stockade_write_duration_seconds_bucket{job="periodic",le="1"}'
        values: '0x80'
      - series: 'stockade_write_duration_seconds_count{job="idle"}'
        values: '0x80'
      - series: 'stockade_write_duration_seconds_bucket{job="idle",le="1"}'
        values: '0x80'
      - series: 'stockade_transactions_total{job="blocked",result="expired"}'
        values: '0x3 1x80'
      - series: 'stockade_transactions_total{job="outliers",result="expired"}'
        values: '3x80'
      - series: 'stockade_transactions_total{job="outliers",result="rolled_back"}'
        values: '0+5x80'
    promql_expr_test:
      - expr: ALERTS{alertname="StockadeWritesSlow", alertstate="firing"} * 1
        eval_time: 330s
        exp_samples:
          - labels: '{alertname="StockadeWritesSlow", alertstate="firing", severity="page", job="blocked"}'
            value: 1
      - expr: ALERTS{alertname="StockadeTransactionsExpire", alertstate="firing"} * 1
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="StockadeTransactionsExpire", alertstate="firing", severity="ticket", job="blocked"}'
            value: 1
      - expr: ALERTS{alertname="StockadeTransactionsExpire", alertstate="firing"} * 1
        eval_time: 17m
        exp_samples: []

  # Disk alerts follow the sizes of disk and database, and come before writes are refused.
  - interval: 15s
    input_series:
      - series: 'stockade_disk_total_bytes{instance="large"}'
        values: '200e9x40'
      - series: 'stockade_database_bytes{instance="large"}'
        values: '50e9x40'
      - series: 'stockade_disk_free_bytes{instance="large"}'
        values: '80e9x40'
      - series: 'stockade_disk_total_bytes{instance="larger"}'
        values: '600e9x40'
      - series: 'stockade_database_bytes{instance="larger"}'
        values: '500e9x40'
      - series: 'stockade_disk_free_bytes{instance="larger"}'
        values: '40e9x40'
      - series: 'stockade_disk_total_bytes{instance="small"}'
        values: '1e9x40'
      - series: 'stockade_database_bytes{instance="small"}'
        values: '1e6x40'
      - series: 'stockade_disk_free_bytes{instance="small"}'
        values: '0.8e9x40'
      - series: 'stockade_disk_total_bytes{instance="nearly-full"}'
        values: '100e9x40'
      - series: 'stockade_database_bytes{instance="nearly-full"}'
        values: '1e6x40'
      - series: 'stockade_disk_free_bytes{instance="nearly-full"}'
        values: '2e9x40'
      # Another program writes 100 MB a second. Writes would be refused after 9 minutes.
      - series: 'stockade_disk_total_bytes{instance="filling"}'
        values: '100e9x40'
      - series: 'stockade_database_bytes{instance="filling"}'
        values: '1e9x40'
      - series: 'stockade_disk_free_bytes{instance="filling"}'
        values: '50e9x4 48.5e9-1.5e9x32'
      # A backup takes twice the database within a minute, on a disk of the recommended size.
      - series: 'stockade_disk_total_bytes{instance="backup"}'
        values: '54e9x40'
      - series: 'stockade_database_bytes{instance="backup"}'
        values: '10e9x40'
      - series: 'stockade_disk_free_bytes{instance="backup"}'
        values: '44e9x4 39e9 34e9 29e9 24e9x5 44e9x30'
    promql_expr_test:
      - expr: ALERTS{alertname="StockadeDiskFull", alertstate="firing"} * 1
        eval_time: 135s
        exp_samples:
          - labels: '{alertname="StockadeDiskFull", alertstate="firing", severity="page", instance="larger"}'
            value: 1
          - labels: '{alertname="StockadeDiskFull", alertstate="firing", severity="page", instance="nearly-full"}'
            value: 1
      - expr: ALERTS{alertname="StockadeDiskFull", alertstate="firing"} * 1
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="StockadeDiskFull", alertstate="firing", severity="page", instance="larger"}'
            value: 1
          - labels: '{alertname="StockadeDiskFull", alertstate="firing", severity="page", instance="nearly-full"}'
            value: 1
          - labels: '{alertname="StockadeDiskFull", alertstate="firing", severity="page", instance="filling"}'
            value: 1
      - expr: ALERTS{alertname="StockadeDiskLow", alertstate="firing"} * 1
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="StockadeDiskLow", alertstate="firing", severity="ticket", instance="large"}'
            value: 1
          - labels: '{alertname="StockadeDiskLow", alertstate="firing", severity="ticket", instance="larger"}'
            value: 1
          - labels: '{alertname="StockadeDiskLow", alertstate="firing", severity="ticket", instance="nearly-full"}'
            value: 1
