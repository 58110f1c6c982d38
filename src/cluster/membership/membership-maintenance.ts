// Automatic membership changes on the leader: promoting learners that have caught up, recording new
// addresses and, if configured, removing unreachable members. It makes one change at a time and
// yields to other changes.

import type { Clock } from '#base/io/clock.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Peers } from '#cluster/peers/peers.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type { Raft } from '#raft/raft.ts';
import type { LeaderTasks } from '#replication/leader-tasks.ts';
import type { Members } from './members.ts';
import type { MembershipChanges } from './membership-changes.ts';
import { areValidAddresses, asVoter, withAddresses } from './membership-records.ts';
import type { RecordChanges } from './record-changes.ts';
import { promotionProblem, reapProblem } from './safety-checks.ts';

const intervalMs = 150;
/** The delay before retrying after a failed change. */
const retryDelayMs = 5000;
/** The timeout for fetching a member's addresses. */
const describeTimeoutMs = 1000;

export interface MembershipMaintenanceOptions {
  readonly self: string;
  readonly config: Pick<NodeConfig, 'cluster' | 'peer'>;
  readonly raft: Raft;
  readonly members: Members;
  readonly records: RecordChanges;
  readonly membership: MembershipChanges;
  readonly peers: Pick<Peers, 'transport' | 'describe'>;
  readonly tasks: LeaderTasks;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

export class MembershipMaintenance {
  readonly #options: MembershipMaintenanceOptions;
  /** Downtime counts from here, since a new leader may have had no contact with a member. */
  #leadingSinceMs: number | undefined;
  /** Unreachable voters whose refused removal has been logged. */
  readonly #loggedUnsafeRemovals = new Set<string>();
  /** Members whose addresses were fetched since they connected. */
  readonly #addressesFetched = new Set<string>();

  constructor(options: MembershipMaintenanceOptions) {
    const { tasks, raft, records, clock } = options;
    this.#options = options;
    tasks.add({
      mayRun: () => raft.softState.role === 'leader',
      isReady: () => !records.busy,
      run: async () => {
        this.#leadingSinceMs ??= clock.monotonicMs();
        if (!(await this.#promote()) && !(await this.#reap())) await this.#recordAddresses();
        return intervalMs;
      },
      retry: { firstMs: retryDelayMs },
      failure: 'an automatic membership change failed',
      onYield: () => {
        this.#leadingSinceMs = undefined;
        this.#addressesFetched.clear();
      },
    });
  }

  async #promote(): Promise<boolean> {
    const { raft, members, records, membership, log } = this.#options;
    const caughtUp = raft.membership.learners.find((learner) => {
      const record = members.record(learner);
      if (record === undefined || record.readReplica === true) return false;
      return membership.promotionBlocker(learner) === undefined;
    });
    if (caughtUp === undefined || promotionProblem(membership.voterStatus) !== undefined)
      return false;
    await records.change((record) => ({
      changes: [{ kind: 'add-voter', node: caughtUp }],
      record: asVoter(record, caughtUp),
    }));
    log.info({ member: caughtUp }, 'promoted a learner that has caught up');
    return true;
  }

  async #reap(): Promise<boolean> {
    const { members, membership, log } = this.#options;
    for (const { name } of members.all) {
      const silentMs = this.#silentMs(name);
      if (silentMs === undefined) {
        this.#loggedUnsafeRemovals.delete(name);
        continue;
      }
      const problem = reapProblem(membership.voterStatus, name);
      if (problem === undefined) {
        await membership.removeAsLeader(name);
        const seconds = Math.round(silentMs / 1000);
        log.warn({ audit: 'reaped', name, seconds }, 'removed an unreachable member');
        return true;
      }
      if (this.#loggedUnsafeRemovals.has(name)) continue;
      this.#loggedUnsafeRemovals.add(name);
      log.warn({ name, problem }, 'keeping an unreachable voter: removing it is not safe');
    }
    return false;
  }

  /** How long a member has been unreachable, if that exceeds the configured limit. */
  #silentMs(name: string): number | undefined {
    const { self, config, membership, peers, clock } = this.#options;
    const { transport } = peers;
    const { reap } = config.cluster;
    const allowedMs = membership.isVoter(name) ? reap.voter : reap.readReplica;
    if (name === self || allowedMs === undefined || transport.isUp(name)) return undefined;
    const leadingMs = clock.monotonicMs() - (this.#leadingSinceMs ?? clock.monotonicMs());
    const silentMs = Math.min(transport.silentMs(name), leadingMs);
    return silentMs >= allowedMs ? silentMs : undefined;
  }

  /** Fetches the addresses of newly connected members and records any change. */
  async #recordAddresses(): Promise<void> {
    const { self, config, members, records, peers, log } = this.#options;
    for (const { name } of members.all) {
      if (name !== self && !peers.transport.isUp(name)) this.#addressesFetched.delete(name);
      else if (!this.#addressesFetched.has(name)) {
        this.#addressesFetched.add(name);
        const description = await peers.describe(name, describeTimeoutMs).catch(() => undefined);
        const apiUrl = description?.apiUrl ?? '';
        const peerAddress =
          name === self ? formatAddress(config.peer.advertise) : members.advertisedAddress(name);
        const record = members.record(name);
        if (peerAddress === undefined || !areValidAddresses(peerAddress, apiUrl)) continue;
        if (
          record === undefined ||
          (record.peerAddress === peerAddress && record.apiUrl === apiUrl)
        )
          continue;
        await records.edit((latest) => withAddresses(latest, name, { peerAddress, apiUrl }));
        log.info({ member: name, peerAddress, apiUrl }, 'a member has a new address');
        return;
      }
    }
  }
}
