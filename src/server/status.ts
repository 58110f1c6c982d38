// The node's part of `/status`: the keys that rqlite clients read, plus Stockade's own.

import type { FileSystem } from '#base/io/file-system.ts';
import { adviceFor } from '#base/telemetry/alarm-table.ts';
import { formatGoDuration } from '#base/text/duration.ts';
import { version } from '#base/version.ts';
import { votingNames } from '#cluster/membership/members.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import type { AuditState } from '#security/audit/audit-log.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { ViewPush } from '#server/api/node-rpc.ts';
import { tryMeasure } from '#server/disk/disk-monitor.ts';
import { confinementStatus } from './confine-children.ts';
import type { RaftNode } from './raft-node.ts';

const rqliteRole = (role: ViewPush['role']): string => role.charAt(0).toUpperCase() + role.slice(1);

const auditStatus = (audit: AuditState, config: NodeConfig): Readonly<Record<string, unknown>> => ({
  state: audit.fault === '' ? 'kept' : 'failing',
  ...(audit.fault === '' ? {} : { fault: audit.fault }),
  on_failure: config.audit.onFailure,
  lines: audit.lines,
  hash: audit.hash,
  waiting: audit.waiting,
  lost: audit.lost,
});

const measureDatabase = (config: NodeConfig, files: FileSystem): Readonly<Record<string, number>> =>
  tryMeasure(() => {
    const { databaseBytes, logBytes } = databaseSizes(config.node.data, files);
    return { size: databaseBytes, wal_size: logBytes };
  });

/** The status document. Keys are snake_case. */
export const collectStatus = (
  node: RaftNode,
  apiServers: ApiServers,
  audit: AuditState,
): Record<string, unknown> => {
  const { config, identity, effects, raft, members, startedMs, supervisor } = node;
  const { webhook, backups } = node;
  const view = node.state.view();
  const nowMs = effects.clock.wallMs();
  const voting = votingNames(raft.membership);
  return {
    store: {
      open: true,
      node_id: config.node.name,
      addr: formatAddress(config.peer.advertise),
      cluster_id: identity.cluster,
      store_id: identity.store,
      leader: { node_id: view.leader?.name ?? '', addr: view.leader?.peerAddress ?? '' },
      ready: view.ready,
      fsm_index: view.appliedIndex,
      db_applied_index: view.appliedIndex,
      schema_index: view.schemaIndex,
      outcome_chain: node.checker.outcomes,
      proposals_in_flight: node.writes.sequencer.size,
      denied: members.committed.denied.map(({ name, serial, issuer, deniedMs, reason }) => ({
        ...(name === '' ? { serial, issuer } : { name }),
        since: new Date(deniedMs).toISOString(),
        reason,
      })),
      nodes: members.all.map(({ name, peerAddress }) => ({
        id: name,
        addr: peerAddress,
        suffrage: voting.has(name) ? 'voter' : 'nonvoter',
      })),
      raft: {
        state: rqliteRole(view.role),
        voter: view.voter,
        term: view.term,
        commit_index: view.commitIndex,
        applied_index: view.appliedIndex,
        fsm_pending: Math.max(0, view.commitIndex - view.appliedIndex),
        last_log_index: raft.lastIndex,
        last_snapshot_index: node.compactor.compactedIndex,
        num_peers: Math.max(0, voting.size - 1),
        last_sync_us: node.raftMetrics.lastSyncMicroseconds,
      },
      format: node.formatSwitch.status(),
      db_conf: { fk_constraints: node.settings().foreignKeys },
      engine: node.peers.engines.own,
      other_engines: Object.fromEntries(node.peers.engines.others),
      sqlite3: {
        version: node.writes.feed.engine?.sqlite ?? '',
        switch: node.sqliteSwitch.status(),
        ...measureDatabase(config, effects.files),
        foreign_keys: node.settings().foreignKeys,
      },
    },
    node: {
      start_time: new Date(startedMs).toISOString(),
      current_time: new Date(nowMs).toISOString(),
      uptime: formatGoDuration(Math.round(process.uptime() * 1000)),
      memory_bytes: config.node.memoryBytes,
    },
    alarms: node.alarms.active.map(({ name, message, sinceMs }) => ({
      name,
      message,
      ...adviceFor(name),
      since: new Date(sinceMs).toISOString(),
    })),
    ...(webhook && { cdc: webhook.status() }),
    ...backups?.status(),
    processes: {
      node: process.pid,
      writer: { pid: supervisor.pid, restarts: supervisor.restarts },
      api_servers: { pids: apiServers.pids, restarts: apiServers.restarts },
    },
    confinement: confinementStatus(config),
    disk: {
      level: node.disk.state.level,
      free_bytes: node.disk.state.freeBytes,
      total_bytes: node.disk.state.totalBytes,
      reserve_bytes: node.disk.reserveBytes,
    },
    audit: auditStatus(audit, config),
    build: { version },
    // rqlite's clients expect this part.
    runtime: { version: process.version },
    extensions: { names: [] },
  };
};
