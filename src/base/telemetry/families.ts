// The metrics of `/metrics`, with their help texts.
import type { Family } from './exposition.ts';

const counter = (help: string): Family => ({ type: 'counter', help });
const gauge = (help: string): Family => ({ type: 'gauge', help });
const histogram = (help: string): Family => ({ type: 'histogram', help });

/** In output order. Values are summed over API servers. Counters reset with their process. */
export const families: Readonly<Record<string, Family>> = {
  stockade_build_info: gauge('The running version; always 1.'),
  stockade_node_ready: gauge('1 when this node is ready.'),
  stockade_alarm: gauge('1 while this alarm is active; absent otherwise.'),

  stockade_http_requests_total: counter('Completed requests, by route and status.'),
  stockade_http_refusals_total: counter('Error responses, by code.'),
  stockade_http_requests_in_flight: gauge('Requests in progress.'),
  stockade_http_request_duration_seconds: histogram(
    'Time from the request headers to the response, by route.',
  ),
  stockade_statements_total: counter('SQL statements of all APIs, including those that failed.'),
  stockade_statement_failures_total: counter(
    "Failed statements, by SQLite's primary code, or by the error code of their request.",
  ),
  stockade_write_duration_seconds: histogram(
    'On the leader: duration of writes, BEGIN and COMMIT, including their wait for the writer.',
  ),
  stockade_authorization_cache_hits_total: counter('Requests authorized from the cache.'),
  stockade_authorization_cache_misses_total: counter('Requests authorized by a reader.'),
  stockade_slow_requests_total: counter(
    'Requests for data that took db.slowStatementMs or longer.',
  ),
  stockade_requests_killed_total: counter('Data requests that were killed.'),
  stockade_queue_waiting: gauge('Pending queued writes.'),
  stockade_queue_failures_total: counter('Queued writes that failed in whole or in part.'),

  stockade_changes_stored_index: gauge('The last entry whose changes are captured.'),
  stockade_changes_retained_bytes: gauge('Size of the retained changes.'),
  stockade_changes_gaps_total: counter('Gaps in the change stream.'),
  stockade_cdc_high_water_index: gauge('The last entry acknowledged by the webhook receiver.'),
  stockade_cdc_lag_entries: gauge('On the leader: entries whose changes are not posted.'),
  stockade_cdc_requests_total: counter('Successful webhook requests.'),
  stockade_cdc_events_total: counter('Changes delivered to the webhook.'),
  stockade_cdc_failures_total: counter('Failed webhook requests.'),
  stockade_change_streams: gauge('Open change streams.'),
  stockade_change_stream_events_total: counter('Events sent to change streams.'),

  stockade_raft_role: gauge('1 for the role that this node has.'),
  stockade_raft_voter: gauge('1 when this node is a voter.'),
  stockade_raft_voters: gauge('Voters of the cluster, as this node knows it.'),
  stockade_raft_term: gauge('The current term.'),
  stockade_raft_commit_index: gauge('The last index known to be committed.'),
  stockade_raft_applied_index: gauge('The last index applied to the database.'),
  stockade_raft_lag_entries: gauge('Entries that are committed and not applied.'),
  stockade_raft_leader_contact_seconds: gauge(
    'Time since the last leader contact; 0 on the leader.',
  ),
  stockade_raft_proposals_in_flight: gauge('Writes that await their outcome.'),
  stockade_raft_campaigns_total: counter('Election campaigns of this node, including PreVote.'),
  stockade_raft_elections_won_total: counter('Times this node became the leader.'),
  stockade_raft_leader_changes_total: counter('Leader changes observed by this node.'),
  stockade_raft_commit_duration_seconds: histogram(
    'On the leader: time from appending an entry until it is durable on a majority.',
  ),
  stockade_raft_follower_lag_entries: gauge(
    'On the leader: entries that this member is not known to have on disk.',
  ),
  stockade_peer_connected: gauge('1 while there are connections to this member.'),

  stockade_log_sync_duration_seconds: histogram('Duration of Raft log syncs.'),
  stockade_log_last_sync_seconds: gauge('Duration of the last Raft log sync.'),
  stockade_log_entries: gauge('Entries in the Raft log.'),
  stockade_log_bytes: gauge('Size of the Raft log files, including spares.'),

  stockade_writer_batch_duration_seconds: histogram(
    'Time to apply a batch of entries in one transaction.',
  ),
  stockade_writer_entries_total: counter('Entries that the writer applied.'),
  stockade_wal_bytes: gauge("Bytes of SQLite's write-ahead log."),
  stockade_wal_checkpoint_duration_seconds: histogram('Duration of WAL checkpoints.'),
  stockade_database_bytes: gauge('Bytes of the database file.'),
  stockade_readers: gauge('Running reader processes.'),
  stockade_read_snapshots: gauge('Open read-only transactions and unfinished large results.'),
  stockade_readers_killed_total: counter('Readers killed because a read passed its deadline.'),
  stockade_writes_stopped_total: counter('Running writes that were stopped, by error code.'),
  stockade_digest_mismatches_total: counter(
    'Entries whose outcome here differed from that on the leader.',
  ),
  stockade_transactions_open: gauge('Open interactive transactions on this leader.'),
  stockade_transactions_total: counter('Finished interactive transactions, by outcome.'),
  stockade_concurrent_commits_total: counter(
    'Concurrent transactions that committed without holding the writer.',
  ),
  stockade_concurrent_fallbacks_total: counter(
    'Concurrent transactions that had to take the writer for one of their steps.',
  ),

  stockade_logging_dropped_lines_total: counter('Log lines that standard error did not take.'),
  stockade_audit_failing: gauge('1 while the audit log cannot be written.'),
  stockade_audit_lines_total: counter('Lines of the audit log, over all its files.'),
  stockade_audit_lost_total: counter('Audit events dropped since startup.'),
  stockade_disk_free_bytes: gauge('Available space on the disk of the data directory.'),
  stockade_disk_total_bytes: gauge('Size of the disk of the data directory.'),

  stockade_certificate_left_seconds: gauge(
    'Time until the first certificate in a file expires; negative after expiry.',
  ),
  stockade_connections_refused_total: counter(
    'Connections and API requests refused for their handshake, certificate or number; `displaced`: closed to admit another.',
  ),

  stockade_backup_runs_total: counter('Scheduled backup attempts, by result.'),
  stockade_archive_unknown: gauge(
    '1 if no leader has reported on the archive in the last minute. The lag is then absent.',
  ),
  stockade_archive_lag_entries: gauge('Applied entries that are not in the archive yet.'),
  stockade_archive_lag_seconds: gauge('For how long the oldest of them has been waiting.'),
  stockade_archive_gaps_total: counter('Times that this node had to begin a new timeline.'),
  stockade_backup_running: gauge('1 while a scheduled backup is running on this node.'),
  stockade_backup_newest_timestamp_seconds: gauge(
    'Unix time of the newest backup known to this node.',
  ),
  stockade_backup_last_bytes: gauge('Bytes of the last backup that this node stored.'),
  stockade_backup_last_duration_seconds: gauge('Duration of the last backup.'),
  stockade_backup_damaged_objects: gauge('Missing or corrupt objects in the backup store.'),
  stockade_backup_drill_interval_seconds: gauge('Time between restore drills; absent if off.'),
  stockade_backup_drill_last_success_timestamp_seconds: gauge(
    'Unix time at which a restore drill last succeeded; 0 if none is known.',
  ),
  stockade_backup_drill_last_duration_seconds: gauge('Duration of that drill.'),
  stockade_backup_drill_restored: gauge(
    '1 if drills restore the database; 0 if they have no key and compare only checksums.',
  ),

  stockade_maintenance_last_timestamp_seconds: gauge(
    'Unix time of the last VACUUM or ANALYZE, by kind.',
  ),
  stockade_maintenance_last_duration_seconds: gauge(
    'Duration of the last VACUUM or ANALYZE, on the leader that proposed it.',
  ),
  stockade_maintenance_skipped_total: counter('VACUUM runs skipped for lack of disk space.'),

  stockade_process_restarts_total: counter('Child processes that exited and were restarted.'),
  stockade_process_start_time_seconds: gauge('Unix time at which the node started.'),
  stockade_process_anonymous_memory_bytes: gauge('Resident memory that no file backs.'),
  stockade_process_live_heap_bytes: gauge(
    'JavaScript heap that survived the last full collection.',
  ),
  stockade_process_resident_memory_bytes: gauge('Memory of the processes of this kind.'),
  stockade_process_cpu_seconds_total: counter('CPU time of the processes of this kind.'),
  stockade_process_open_fds: gauge('Open file descriptors; Linux only.'),
  stockade_process_loop_delay_seconds: histogram(
    'Event loop delay, measured every 100 ms, or 500 ms when idle.',
  ),
};
