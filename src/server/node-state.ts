// Sums up the components of a node: for its API servers, its role, its progress, and whether it may
// serve reads and writes; for the ranking, its faults.

import { EventEmitter } from 'node:events';
import type { NodeName } from '#base/identity/names.ts';
import { machineMs } from '#base/io/clock.ts';
import { withTimeout } from '#base/io/timers.ts';
import { historyOf } from '#cluster/cdc/history.ts';
import type { ConsistencyChecker } from '#cluster/consistency/consistency-checker.ts';
import { behindMs, stallTicks } from '#cluster/leadership/limits.ts';
import type { ReportedFaults } from '#cluster/leadership/rank-watch.ts';
import type { StallAlarms } from '#cluster/leadership/stall-alarms.ts';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { RemovalNotices } from '#cluster/peers/removal-notice.ts';
import type { ClusterSettings } from '#db/storage/cluster-settings.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { type ClusterRecord, firstStoreIdOf } from '#protocol/member.ts';
import { refused } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { LeaderContact } from '#replication/leader-contact.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { ReadLease } from '#replication/read-lease.ts';
import type { WriterActivity } from '#replication/writer-activity.ts';
import type { ApiHealth } from '#server/api/api-health.ts';
import type { ViewPush } from '#server/api/node-rpc.ts';
import type { DiskMonitor } from '#server/disk/disk-monitor.ts';
import { confirmingIndex, type Rebuild } from '#server/recovery/rebuild.ts';

export interface NodeStateOptions {
  readonly self: NodeName;
  /** `node.avoidLeadership`. */
  readonly avoidsLeadership: boolean;
  readonly settings: () => ClusterSettings;
  readonly raft: Raft;
  readonly driver: RaftDriver;
  readonly feed: ApplyFeed;
  readonly supervisor: WriterSupervisor;
  readonly members: Members;
  readonly contact: LeaderContact;
  readonly lease: ReadLease;
  readonly checker: ConsistencyChecker;
  readonly disk: DiskMonitor;
  readonly writer: WriterActivity;
  readonly apiHealth: ApiHealth;
  readonly links: Pick<StallAlarms, 'isCutOff'>;
  readonly removal: RemovalNotices;
  readonly rebuild: Pick<Rebuild, 'isLoading' | 'isPending'>;
}

/** Emits `view` after each applied batch and change of role, and whenever `publish` is called. */
export class NodeState extends EventEmitter<{ view: [view: ViewPush] }> {
  /** A `draining` node is not ready, but still serves every request. */
  phase: 'running' | 'draining' | 'closing' = 'running';
  /** Resolves when the API servers have taken the views so far. Set once there are any. */
  whenViewsTaken = (): Promise<unknown> => Promise.resolve();
  readonly #options: NodeStateOptions;
  readonly #serving = Promise.withResolvers<void>();
  /** The commit index at startup, or the entry that every new cluster needs. */
  readonly #readyIndex: number;
  /** The last log index at startup, lowered if a leader truncates the log. */
  #startIndex: number;
  /** The database is open, and has what was committed before the start. */
  #hasStarted = false;
  #publishedMs = 0;
  #history:
    | { readonly record: ClusterRecord; readonly term: number; readonly digits: string }
    | undefined;

  constructor(options: NodeStateOptions) {
    super();
    const { raft, driver, feed, lease } = options;
    this.#options = options;
    this.#readyIndex = Math.max(confirmingIndex, raft.commitIndex);
    this.#startIndex = raft.lastIndex;
    driver.on('role', () => this.publish());
    driver.on('received', (messages) => {
      if (lease.receive(messages)) this.publish();
    });
    driver.delayTimeoutNow((term) => this.#endLease(term));
    feed.on('opened', () => this.publish());
    feed.on('applied', () => this.publish());
    feed.on('blocked', () => this.publish());
    // Not after a killed write, which must not take the node out of a load balancer.
    feed.on('lost', () => {
      this.#hasStarted = false;
    });
  }

  /** Resolves when a leader is known and all entries committed before the start are applied. */
  get serving(): Promise<void> {
    return this.#serving.promise;
  }

  get faults(): ReportedFaults {
    const { feed, writer, disk, apiHealth, checker, removal } = this.#options;
    return {
      ...disk.faults,
      processStalled: writer.stalledTicks >= stallTicks || checker.isStalled || apiHealth.isStalled,
      apiFailing: apiHealth.isFailing,
      dataUnusable: checker.refusesReads,
      notServing: this.phase !== 'running' || removal.removed || !apiHealth.isRunning,
      avoidsLeadership: this.#options.avoidsLeadership,
      applying: feed.stalledMs >= behindMs,
      notReady: !this.#isReady,
    };
  }

  /** Whether a load balancer should send requests here. */
  get #isReady(): boolean {
    const { checker, disk, links, removal, contact } = this.#options;
    return (
      this.#hasStarted &&
      this.phase === 'running' &&
      !removal.removed &&
      checker.canServe &&
      disk.canAppend &&
      !links.isCutOff &&
      // Without this, a rolling restart would proceed while this node awaits a snapshot.
      !contact.isCatchingUp
    );
  }

  /** Whether this node is the leader and its data can be trusted, as background work requires. */
  get isTrustedLeader(): boolean {
    const { raft, checker } = this.#options;
    return raft.softState.role === 'leader' && checker.canServe && !this.#isLoading;
  }

  /**
   * After a power failure the log may hold acknowledged writes that the database lacks. A leader,
   * or a single node about to become one, serves no reads until it has applied them again.
   */
  get isCatchingUp(): boolean {
    const { self, raft, feed, checker } = this.#options;
    this.#startIndex = Math.min(this.#startIndex, raft.lastIndex);
    if (feed.appliedIndex >= this.#startIndex) return false;
    if (raft.softState.role !== 'leader' && raft.membership.voters.join() !== self) return false;
    // An entry that never finishes must not block reads forever.
    return !checker.isStalledForGood;
  }

  /** Whether this is a voter, and no restore or start keeps its leader from archiving. */
  get expectsArchive(): boolean {
    const { self, raft } = this.#options;
    const isVoter = raft.membership.voters.some((name) => `${name}` === self);
    return isVoter && !this.#isRestoring && !this.isCatchingUp;
  }

  /** Why the node accepts no write now, if so. `frees`: the write can only free space. */
  writeRefusal(frees: boolean): BackendRefusal | undefined {
    if (this.phase === 'closing') return refused('shutting_down', 'this node is stopping');
    if (this.#isRestoring)
      return refused('not_ready', 'the cluster is starting from its backups; try again later');
    const { disk, checker } = this.#options;
    return disk.writeRefusal(frees) ?? checker.writeRefusal;
  }

  /** Call it several times per election timeout: an old view tells that the node hangs. */
  publishIfOlderThan(ms: number): void {
    if (machineMs() - this.#publishedMs >= ms) this.publish();
  }

  publish(): void {
    const { raft, feed, supervisor } = this.#options;
    this.#hasStarted ||=
      feed.appliedIndex >= this.#readyIndex &&
      raft.softState.leader !== undefined &&
      supervisor.current !== undefined &&
      !this.#isRestoring &&
      !this.isCatchingUp;
    if (this.#hasStarted) this.#serving.resolve();
    const view = this.view();
    this.#publishedMs = view.atMs;
    this.emit('view', view);
  }

  view(): ViewPush {
    const { self, raft, feed, supervisor, members, contact, checker, lease } = this.#options;
    const { role, term, leader } = raft.softState;
    const record = leader === undefined ? undefined : members.record(leader);
    const { foreignKeys, areKeysUnasked } = this.#options.settings();
    const ages = contact.ages(feed.appliedIndex);
    return {
      ...ages,
      inheritedIndex: checker.isStalledForGood ? 0 : ages.inheritedIndex,
      leaseMs: lease.grant(ages.atMs),
      role: role === 'pre-candidate' ? 'candidate' : role,
      voter: votingNames(raft.membership).has(self),
      term,
      leader: record && {
        name: record.name,
        apiUrl: record.apiUrl,
        peerAddress: record.peerAddress,
      },
      commitIndex: raft.commitIndex,
      appliedIndex: feed.appliedIndex,
      schemaIndex: feed.schemaIndex,
      ready: this.#isReady,
      quarantined: checker.refusesReads,
      catchingUp: this.isCatchingUp || this.#isLoading,
      generation: supervisor.installCount,
      history: this.#historyAt(members.latest.record, term),
      foreignKeys: areKeysUnasked ? 'unasked' : foreignKeys,
    };
  }

  /** Resolves when no API server reads alone. One that is paused is waited out. */
  async #endLease(term: number): Promise<void> {
    const leftMs = this.#options.lease.end(term);
    this.publish();
    // A timer may fire a millisecond early.
    await withTimeout(this.whenViewsTaken(), leftMs + 2, undefined);
  }

  /** A view follows every batch, so the hash is computed only when its inputs change. */
  #historyAt(record: ClusterRecord, term: number): string {
    if (this.#history?.record !== record || this.#history.term !== term) {
      const digits = firstStoreIdOf(record) === '' ? '' : historyOf(record, term);
      this.#history = { record, term, digits };
    }
    return this.#history.digits;
  }

  get #isLoading(): boolean {
    return this.#options.rebuild.isLoading;
  }

  get #isRestoring(): boolean {
    return this.#options.rebuild.isPending;
  }
}
