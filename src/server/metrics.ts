// What a node counts of itself, put together when /metrics is asked for. What happens often is
// counted where it happens; everything else is looked at here.

import type { AuditState } from '#audit/audit-log.ts';
import { votingNames } from '#cluster/membership/members.ts';
import type { NodeNumbers } from '#http/backend.ts';
import type { FileSystem } from '#io/file-system.ts';
import { diskSamples } from '#server/disk/disk-monitor.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { ProcessMetrics } from '#telemetry/process-metrics.ts';
import type { RefusedFor } from '#transport/transport.ts';
import type { LoopParts } from './loop-parts.ts';

/** Where a node's numbers come from. */
export interface NumberSources {
  readonly parts: LoopParts;
  readonly self: string;
  readonly dataDirectory: string;
  readonly files: FileSystem;
  /** When the node began, milliseconds since 1970. */
  readonly startedMs: number;
  readonly process: ProcessMetrics;
  readonly refusals: PeerRefusals;
  /** Undefined until the audit log is open. */
  readonly audit: AuditState | undefined;
  readonly writer: { readonly restarts: number; samples(): Promise<readonly Sample[]> };
  readonly apiServers:
    | { readonly restarts: number; samples(): Promise<readonly (readonly Sample[])[]> }
    | undefined;
}

/** Connections to the peer port, or to a peer, that were refused. */
export class PeerRefusals {
  readonly #counts = new Map<RefusedFor, number>();

  /** One was refused. */
  count(why: RefusedFor): void {
    this.#counts.set(why, (this.#counts.get(why) ?? 0) + 1);
  }

  /** The numbers now. */
  samples(): readonly Sample[] {
    return [...this.#counts].map(([reason, value]) => ({
      name: 'stockade_connections_refused_total',
      labels: { port: 'peer', reason },
      value,
    }));
  }
}

/** All numbers now; an API server that ends meanwhile is left out. */
export const nodeNumbersOf = async (sources: NumberSources): Promise<NodeNumbers> => {
  const { parts, writer, apiServers } = sources;
  const [ofWriter, ofApiServers] = await Promise.all([
    writer.samples(),
    apiServers?.samples() ?? [],
  ]);
  return {
    proposalsInFlight: parts.writes.sequencer.size,
    alarms: parts.agreement.alarms.standing.map(({ name }) => name),
    samples: [...ownSamples(sources), ...ofWriter],
    restarts: { writer: writer.restarts, api: apiServers?.restarts ?? 0 },
    apiServers: ofApiServers,
  };
};

const plain = (name: string, value: number): Sample => ({ name, labels: {}, value });

const ownSamples = (sources: NumberSources): readonly Sample[] => {
  const { parts, files, dataDirectory, startedMs } = sources;
  const { raft } = parts.consensus;
  return [
    plain('stockade_raft_voters', votingNames(raft.membership).size),
    plain('stockade_log_entries', Math.max(0, raft.lastIndex - parts.compactor.compactedIndex)),
    ...parts.numbers.samples(),
    ...memberSamples(sources),
    ...killSamples(parts),
    plain('stockade_digest_mismatches_total', parts.agreement.mismatches),
    ...transactionSamples(parts),
    ...sources.refusals.samples(),
    ...diskSamples(dataDirectory, parts.disk.state, files),
    ...parts.own.samples(),
    ...auditSamples(sources.audit),
    ...sources.process.samples(),
    plain('stockade_process_start_time_seconds', startedMs / 1000),
  ];
};

const auditSamples = (audit: AuditState | undefined): readonly Sample[] =>
  audit === undefined
    ? []
    : [
        plain('stockade_audit_failing', audit.fault === '' ? 0 : 1),
        plain('stockade_audit_lines_total', audit.lines),
        plain('stockade_audit_lost_total', audit.lost),
      ];

/** How far members are behind only the leader knows. */
const memberSamples = ({ parts, self }: NumberSources): readonly Sample[] => {
  const { raft } = parts.consensus;
  const lag = raft.followers
    .filter(({ node }) => node !== self)
    .map(({ node, match }) => ({
      name: 'stockade_raft_follower_lag_entries',
      labels: { peer: String(node) },
      value: Math.max(0, raft.lastIndex - match),
    }));
  const connected = [...parts.members.addresses().keys()]
    .filter((name) => name !== self)
    .map((name) => ({
      name: 'stockade_peer_connected',
      labels: { peer: String(name) },
      value: parts.transport.isUp(name) ? 1 : 0,
    }));
  return [...lag, ...connected];
};

const transactionSamples = ({ transactions }: LoopParts): readonly Sample[] => [
  plain('stockade_transactions_open', transactions.size),
  ...Object.entries(transactions.ended).map(([result, value]) => ({
    name: 'stockade_transactions_total',
    labels: { result },
    value,
  })),
];

const killSamples = ({ writes }: LoopParts): readonly Sample[] =>
  [...writes.writer.kills].map(([code, value]) => ({
    name: 'stockade_writes_stopped_total',
    labels: { code },
    value,
  }));
