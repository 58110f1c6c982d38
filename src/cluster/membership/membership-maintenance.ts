// Automatic membership changes on the leader: promoting learners that have caught up, recording new
// addresses and, if configured, removing unreachable members. It makes one change at a time and
// yields to other changes.

import { X509Certificate } from 'node:crypto';
import { describeNode } from '#cluster/peers/peer-calls.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import { nodeNameFrom } from '#identity/names.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { Raft } from '#raft/raft.ts';
import type { Consensus } from '#replication/consensus.ts';
import type { Logger } from '#telemetry/logger.ts';
import { certificateIdOf } from '#tls/deny-list.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import { parseHostPort } from '#transport/peer-address.ts';
import type { Transport } from '#transport/transport.ts';
import type { Members } from './members.ts';
import { MembershipChanges, type MembershipContext } from './membership-changes.ts';
import { asVoter, withAddresses } from './membership-records.ts';
import { promotionProblem, reapProblem } from './safety-checks.ts';

const pollIntervalMs = 200;
/** The delay before retrying after a failed change. */
const retryDelayMs = 5000;

/** How long a member may be unreachable before it is removed. Undefined disables removal. */
export interface ReapSettings {
  readonly voterMs: number | undefined;
  readonly readReplicaMs: number | undefined;
}

/** A node's advertised host:port and https://host:port. */
export interface AdvertisedAddresses {
  readonly peerAddress: string;
  readonly apiUrl: string;
}

export interface MembershipMaintenanceContext {
  readonly self: string;
  readonly raft: Raft;
  readonly members: Members;
  readonly membership: MembershipChanges;
  readonly transport: Pick<Transport, 'silentMs'>;
  readonly reap: ReapSettings;
  /** Fetches a member's advertised addresses. Undefined if it does not respond. */
  readonly fetchAddresses: (name: string) => Promise<AdvertisedAddresses | undefined>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly monotonicMs: () => number;
}

export class MembershipMaintenance {
  readonly #context: MembershipMaintenanceContext;
  readonly #timer: NodeJS.Timeout;
  #polling = false;
  /** Downtime counts from here, since a new leader may have had no contact with a member. */
  #leadingSinceMs: number | undefined;
  #retryAtMs = 0;
  /** Unreachable voters whose refused removal has been logged. */
  readonly #loggedUnsafeRemovals = new Set<string>();
  /** Members whose addresses were fetched since they connected. */
  readonly #addressesFetched = new Set<string>();

  constructor(context: MembershipMaintenanceContext) {
    this.#context = context;
    this.#timer = setInterval(() => void this.#poll(), pollIntervalMs);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #poll(): Promise<void> {
    const { raft, membership, monotonicMs, log } = this.#context;
    if (raft.softState.role !== 'leader') {
      this.#leadingSinceMs = undefined;
      this.#addressesFetched.clear();
      return;
    }
    this.#leadingSinceMs ??= monotonicMs();
    if (this.#polling || membership.busy || monotonicMs() < this.#retryAtMs) return;
    this.#polling = true;
    try {
      if (await this.#promote()) return;
      if (await this.#reap()) return;
      await this.#recordAddresses();
    } catch (error) {
      this.#retryAtMs = monotonicMs() + retryDelayMs;
      log.warn({ err: error }, 'automatic membership change failed; will retry');
    } finally {
      this.#polling = false;
    }
  }

  async #promote(): Promise<boolean> {
    const { raft, members, membership, log } = this.#context;
    const caughtUp = raft.membership.learners.find((learner) => {
      const record = members.record(learner);
      if (record === undefined || record.readReplica === true) return false;
      return membership.promotionBlocker(learner) === undefined;
    });
    if (caughtUp === undefined || promotionProblem(membership.voterStatus) !== undefined)
      return false;
    await membership.change((record) => ({
      changes: [{ kind: 'add-voter', node: caughtUp }],
      record: asVoter(record, caughtUp),
    }));
    log.info({ member: caughtUp }, 'promoted a learner that has caught up');
    return true;
  }

  async #reap(): Promise<boolean> {
    const { members, membership, log } = this.#context;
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
    const { self, membership, transport, reap, monotonicMs } = this.#context;
    const allowedMs = membership.isVoter(name) ? reap.voterMs : reap.readReplicaMs;
    if (name === self || allowedMs === undefined || membership.isUp(name)) return undefined;
    const leadingMs = monotonicMs() - (this.#leadingSinceMs ?? monotonicMs());
    const silentMs = Math.min(transport.silentMs(nodeNameFrom(name)), leadingMs);
    return silentMs >= allowedMs ? silentMs : undefined;
  }

  /** Fetches the addresses of newly connected members and records any change. */
  async #recordAddresses(): Promise<void> {
    const { self, members, membership, fetchAddresses, log } = this.#context;
    for (const { name } of members.all) {
      if (name !== self && !membership.isUp(name)) this.#addressesFetched.delete(name);
      else if (!this.#addressesFetched.has(name)) {
        this.#addressesFetched.add(name);
        const advertised = await fetchAddresses(name);
        const record = members.record(name);
        if (advertised === undefined || record === undefined || !areValidAddresses(advertised))
          continue;
        if (record.peerAddress === advertised.peerAddress && record.apiUrl === advertised.apiUrl)
          continue;
        await membership.change((latest) => ({
          changes: [],
          record: withAddresses(latest, name, advertised),
        }));
        log.info({ member: name, ...advertised }, 'a member has a new address');
        return;
      }
    }
  }
}

/** Recorded addresses are dialed and returned to clients, so they must be well formed. */
const areValidAddresses = ({ peerAddress, apiUrl }: AdvertisedAddresses): boolean => {
  const api = /^https:\/\/(.+)$/.exec(apiUrl)?.[1] ?? '';
  return parseHostPort(peerAddress) !== undefined && parseHostPort(api) !== undefined;
};

export interface OpenMembership {
  readonly membership: MembershipChanges;
  readonly membershipMaintenance: MembershipMaintenance;
}

/** The timeout for fetching a member's addresses. */
const describeTimeoutMs = 1000;

/** The Raft driver operations that membership changes need. */
export type DriverOperations = Pick<MembershipContext, 'drain' | 'stepDown'>;

interface MembershipOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  readonly identity: DirectoryIdentity;
  readonly material: () => PeerMaterial;
}

/** Creates the membership operations and starts automatic maintenance. */
export const openMembership = (
  { config, identity, effects, log, material }: MembershipOptions,
  { raft }: Consensus,
  members: Members,
  transport: Transport,
  driver: DriverOperations,
): OpenMembership => {
  const { clock } = effects;
  const self = identity.name;
  const shared = { raft, members, transport, log, monotonicMs: () => clock.monotonicMs() };
  const wallMs = (): number => clock.wallMs();
  const membership = new MembershipChanges({
    ...shared,
    ...driver,
    self,
    wallMs,
    ownCertificate: () => certificateIdOf(new X509Certificate(material().certificate)),
  });
  const ownAddresses = {
    peerAddress: formatAddress(config.peer.advertise),
    apiUrl: `https://${formatAddress(config.http.advertise)}`,
  };
  const fetchAddresses = async (name: string): Promise<AdvertisedAddresses | undefined> => {
    if (name === self) return ownAddresses;
    const caller = { self, apiUrl: ownAddresses.apiUrl, transport };
    const { description } = await describeNode(caller, name, describeTimeoutMs);
    const peerAddress = members.advertisedAddress(nodeNameFrom(name));
    if (description === undefined || peerAddress === undefined) return undefined;
    return { peerAddress, apiUrl: description.apiUrl };
  };
  const { reap } = config.cluster;
  return {
    membership,
    membershipMaintenance: new MembershipMaintenance({
      ...shared,
      self,
      membership,
      reap: { voterMs: reap.voter, readReplicaMs: reap.readReplica },
      fetchAddresses,
    }),
  };
};
