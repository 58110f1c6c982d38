// Automatic membership changes on the leader: promoting learners that have caught up, recording new
// addresses and, if configured, removing unreachable members. It makes one change at a time and
// yields to other changes.

import { X509Certificate } from 'node:crypto';
import { describeNode } from '#cluster/peers/peer-calls.ts';
import { addressText } from '#config/config.ts';
import { nodeNameFrom } from '#identity/node-name.ts';
import type { Raft } from '#raft/raft.ts';
import type { Consensus } from '#replication/consensus.ts';
import type { NodeLoopOptions } from '#server/node-loop-options.ts';
import type { Logger } from '#telemetry/logger.ts';
import { marksOf } from '#tls/deny-list.ts';
import { hostPortFrom } from '#transport/peer-address.ts';
import type { Transport } from '#transport/transport.ts';
import type { Members } from './members.ts';
import { MembershipChanges, type MembershipContext } from './membership-changes.ts';
import { asVoter, withAddresses } from './membership-records.ts';
import { promotionProblem, reapProblem } from './safety-checks.ts';

const lookEveryMs = 200;
/** The delay before retrying after a failed change. */
const restMs = 5000;

/** How long a member may be unreachable before it is removed. Undefined disables removal. */
export interface ReapSettings {
  readonly voterMs: number | undefined;
  readonly readReplicaMs: number | undefined;
}

/** A node's advertised host:port and https://host:port. */
export interface ToldAddresses {
  readonly peerAddress: string;
  readonly apiUrl: string;
}

export interface UpkeepContext {
  readonly self: string;
  readonly raft: Raft;
  readonly members: Members;
  readonly membership: MembershipChanges;
  readonly transport: Pick<Transport, 'silentMs'>;
  readonly reap: ReapSettings;
  /** Fetches a member's advertised addresses. Undefined if it does not respond. */
  readonly addressesOf: (name: string) => Promise<ToldAddresses | undefined>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly monotonicMs: () => number;
}

export class MembershipUpkeep {
  readonly #context: UpkeepContext;
  readonly #timer: NodeJS.Timeout;
  #looking = false;
  /** Downtime counts from here, since a new leader may have had no contact with a member. */
  #leadingSinceMs: number | undefined;
  #restUntilMs = 0;
  /** Unreachable voters whose refused removal has been logged. */
  readonly #kept = new Set<string>();
  /** Members whose addresses were fetched since they connected. */
  readonly #asked = new Set<string>();

  constructor(context: UpkeepContext) {
    this.#context = context;
    this.#timer = setInterval(() => void this.#look(), lookEveryMs);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #look(): Promise<void> {
    const { raft, membership, monotonicMs, log } = this.#context;
    if (raft.softState.role !== 'leader') {
      this.#leadingSinceMs = undefined;
      this.#asked.clear();
      return;
    }
    this.#leadingSinceMs ??= monotonicMs();
    if (this.#looking || membership.busy || monotonicMs() < this.#restUntilMs) return;
    this.#looking = true;
    try {
      if (await this.#promote()) return;
      if (await this.#reap()) return;
      await this.#recordAddresses();
    } catch (error) {
      this.#restUntilMs = monotonicMs() + restMs;
      log.warn({ err: error }, 'automatic membership change failed; will retry');
    } finally {
      this.#looking = false;
    }
  }

  async #promote(): Promise<boolean> {
    const { raft, members, membership, log } = this.#context;
    const ripe = raft.membership.learners.find((learner) => {
      const record = members.record(learner);
      if (record === undefined || record.readReplica === true) return false;
      return membership.unripe(learner) === undefined;
    });
    if (ripe === undefined || promotionProblem(membership.votersSeen) !== undefined) return false;
    await membership.change(
      (record) => ({ changes: [{ kind: 'add-voter', node: ripe }], record: asVoter(record, ripe) }),
      'hold',
    );
    log.info({ member: ripe }, 'promoted a learner that has caught up');
    return true;
  }

  async #reap(): Promise<boolean> {
    const { members, membership, log } = this.#context;
    for (const { name } of members.all) {
      const silentMs = this.#silentMs(name);
      if (silentMs === undefined) {
        this.#kept.delete(name);
        continue;
      }
      const problem = reapProblem(membership.votersSeen, name);
      if (problem === undefined) {
        await membership.remove(name, 'hold');
        const seconds = Math.round(silentMs / 1000);
        log.warn({ audit: 'reaped', name, seconds }, 'removed an unreachable member');
        return true;
      }
      if (this.#kept.has(name)) continue;
      this.#kept.add(name);
      log.warn({ name, problem }, 'keeping an unreachable voter: removing it is not safe');
    }
    return false;
  }

  /** How long a member has been unreachable, if that exceeds the configured limit. */
  #silentMs(name: string): number | undefined {
    const { self, membership, transport, reap, monotonicMs } = this.#context;
    const allowedMs = membership.isVoter(name) ? reap.voterMs : reap.readReplicaMs;
    if (name === self || allowedMs === undefined || membership.isUp(name)) return undefined;
    const leadingMs = monotonicMs() - (this.#leadingSinceMs ?? monotonicMs());
    const silentMs = Math.min(transport.silentMs(nodeNameFrom(name)), leadingMs);
    return silentMs >= allowedMs ? silentMs : undefined;
  }

  /** Fetches the addresses of newly connected members and records any change. */
  async #recordAddresses(): Promise<void> {
    const { self, members, membership, addressesOf, log } = this.#context;
    for (const { name } of members.all) {
      if (name !== self && !membership.isUp(name)) this.#asked.delete(name);
      else if (!this.#asked.has(name)) {
        this.#asked.add(name);
        const told = await addressesOf(name);
        const record = members.record(name);
        if (told === undefined || record === undefined || !areSound(told)) continue;
        if (record.peerAddress === told.peerAddress && record.apiUrl === told.apiUrl) continue;
        await membership.change(
          (latest) => ({ changes: [], record: withAddresses(latest, name, told) }),
          'hold',
        );
        log.info({ member: name, ...told }, 'a member has a new address');
        return;
      }
    }
  }
}

/** Recorded addresses are dialed and returned to clients, so they must be well formed. */
const areSound = ({ peerAddress, apiUrl }: ToldAddresses): boolean => {
  const api = /^https:\/\/(.+)$/.exec(apiUrl)?.[1] ?? '';
  return hostPortFrom(peerAddress) !== undefined && hostPortFrom(api) !== undefined;
};


export interface OpenMembership {
  readonly membership: MembershipChanges;
  readonly upkeep: MembershipUpkeep;
}

/** The timeout for fetching a member's addresses. */
const describeMs = 1000;

/** The Raft driver operations that membership changes need. */
export type LoopHandles = Pick<MembershipContext, 'drain' | 'stepDown'>;

/** Creates the membership operations and starts automatic maintenance. */
export const openMembership = (
  { config, identity, effects, log, material }: NodeLoopOptions,
  { raft }: Consensus,
  members: Members,
  transport: Transport,
  handles: LoopHandles,
): OpenMembership => {
  const { clock } = effects;
  const self = identity.name;
  const shared = { raft, members, transport, log, monotonicMs: () => clock.monotonicMs() };
  const wallMs = (): number => clock.wallMs();
  const membership = new MembershipChanges({
    ...shared, ...handles, self, wallMs,
    ownCertificate: () => marksOf(new X509Certificate(material().certificate)),
  });
  const own = {
    peerAddress: addressText(config.peer.advertise),
    apiUrl: `https://${addressText(config.http.advertise)}`,
  };
  const addressesOf = async (name: string): Promise<ToldAddresses | undefined> => {
    if (name === self) return own;
    const asked = { self, apiUrl: own.apiUrl, transport };
    const { description } = await describeNode(asked, name, describeMs);
    const peerAddress = members.toldBy(nodeNameFrom(name));
    if (description === undefined || peerAddress === undefined) return undefined;
    return { peerAddress, apiUrl: description.apiUrl };
  };
  const { reap } = config.cluster;
  return {
    membership,
    upkeep: new MembershipUpkeep({ ...shared, self, membership, reap, addressesOf }),
  };
};
