// What the loop of a node is opened with, and what is open before it runs.

import type { AddressRefresh } from '#cluster/bootstrap/address-refresh.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import type { MembershipMaintenance } from '#cluster/membership/membership-maintenance.ts';
import type { PeerGate } from '#cluster/peers/peer-gate.ts';
import type { RemovalNotices } from '#cluster/peers/removal-notice.ts';
import type { Engines } from '#cluster/peers/sqlite-versions.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { Consensus } from '#replication/consensus.ts';
import type { RestoreAtStart } from '#server/recovery/restore-at-start.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import type { ProbeTracker } from '#transport/tls-self-test.ts';
import type { Transport } from '#transport/transport.ts';
import type { OpenWriter } from '#workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';

/** What the loop is opened with. */
export interface NodeLoopOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  readonly identity: DirectoryIdentity;
  readonly material: () => PeerMaterial;
  readonly bootstrap: readonly MemberRecord[] | undefined;
  readonly supervisor: WriterSupervisor;
  /** What the first writer found in the database. */
  readonly database: OpenWriter;
  /** Where other nodes may be. */
  readonly discovery: Discovery;
  /** Refusals of these are told in one line, by whoever knocks. */
  readonly probes: ProbeTracker;
  /** What the cluster is to begin with; undefined: with nothing, or it is there. */
  readonly restore: RestoreAtStart | undefined;
  readonly onFatal: (error: Error) => void;
}

/** What is open before the loop runs. */
export interface Opened {
  readonly consensus: Consensus;
  readonly transport: Transport;
  readonly engines: Engines;
  readonly members: Members;
  readonly membership: MembershipChanges;
  readonly upkeep: MembershipMaintenance;
  readonly removal: RemovalNotices;
  readonly addressRefresh: AddressRefresh;
  readonly gate: PeerGate;
}
