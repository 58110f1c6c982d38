// Keeps the voters informed of each other's settings and of who renews certificates. Two voters
// exchange their profiles when they connect and when one changes, so an idle cluster sends none.
// Every voter keeps track, so that a new leader need not start over. Only the leader raises alarms.

import type { ConfiguredFiles } from '#base/configured-files/file-group.ts';
import { tryRefresh } from '#base/configured-files/file-group.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { AlarmName } from '#base/telemetry/alarm-table.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { KnownVoter, Profile } from '#cluster/peers/profile-message.ts';
import type { NodeConfig } from '#config/config.ts';
import type { ClusterSettings } from '#db/storage/cluster-settings.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { LeaderTask, LeaderTasks } from '#replication/leader-tasks.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { comparedConfig, comparedStore } from './compared-settings.ts';
import { ownRenewal, RenewerWatch } from './renewer-watch.ts';
import { LastingDifferences } from './setting-differences.ts';

/** The store file and the authority directory can change without a restart. */
const intervalMs = 60_000;
/** Events come in bursts, and a peer may need a moment to learn of a new member. */
const settleMs = 500;
const retryMs = 5000;
const callTimeoutMs = 3000;

type Member = Pick<MemberRecord, 'name' | 'storeId' | 'readReplica'>;

export interface VoterProfilesOptions {
  readonly config: NodeConfig;
  readonly settings: () => ClusterSettings;
  readonly identity: { readonly cluster: string; readonly store: string };
  readonly members: { readonly all: readonly Member[] };
  readonly isLeader: () => boolean;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly calls: Pick<PeerCalls, 'serve' | 'tryCall'>;
  readonly tasks: LeaderTasks;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly storeFile: ConfiguredFiles;
  readonly authority: ConfiguredFiles;
  readonly effects: NodeEffects;
}

export class VoterProfiles {
  readonly #options: VoterProfilesOptions;
  readonly #task: LeaderTask;
  readonly #differences = new LastingDifferences();
  readonly #renewer: RenewerWatch;
  /** The last profile of each peer, by name. */
  readonly #received = new Map<string, Profile>();
  /** This node's profile at its last exchange with each peer over the current link, as JSON. */
  readonly #sent = new Map<string, string>();

  constructor(options: VoterProfilesOptions) {
    const { config, calls, tasks, effects } = options;
    this.#options = options;
    this.#renewer = new RenewerWatch(config.node.data, effects);
    this.#task = tasks.add({
      run: () => this.#update(),
      retry: { firstMs: retryMs, maxMs: intervalMs },
      failure: 'the voter that renews certificates cannot be recorded',
    });
    calls.serve(peerCalls.exchangeProfiles, async (profile, from) => {
      this.#received.set(from, profile);
      this.updateSoon();
      return this.#ownProfile();
    });
  }

  /** The name of the voter that is expected to renew certificates, even if it is gone. */
  get appointedRenewer(): string | undefined {
    return this.#renewer.appointment.renewer?.name;
  }

  /** Call it when the members or this node's role change. */
  updateSoon(): void {
    this.#task.runBy(this.#options.effects.clock.monotonicMs() + settleMs);
  }

  /** Call it when a peer connects or disconnects. It may come back with other settings. */
  linkChanged(name: string): void {
    this.#sent.delete(name);
    this.updateSoon();
  }

  /** Asks all voters now. A read replica may not ask, and gets none. */
  async survey(): Promise<readonly KnownVoter[]> {
    const own = await this.#ownProfile();
    await Promise.all(this.#connectedPeers().map((name) => this.#exchange(name, own)));
    this.updateSoon();
    return this.#known(own);
  }

  /** Returns the delay before the next update. */
  async #update(): Promise<number> {
    const own = await this.#ownProfile();
    const isOutdated = (name: string): boolean => this.#sent.get(name) !== JSON.stringify(own);
    const outdated = this.#connectedPeers().filter(isOutdated);
    await Promise.all(outdated.map((name) => this.#exchange(name, own)));

    const voters = this.#known(own);
    for (const name of this.#received.keys()) {
      if (!voters.some((voter) => voter.name === name)) {
        this.#received.delete(name);
        this.#sent.delete(name);
      }
    }
    const nowMs = this.#options.effects.clock.monotonicMs();
    this.#setAlarm('settings_differ', this.#differences.update(voters, nowMs));
    this.#setAlarm('renewer_missing', this.#renewer.update(voters, nowMs));
    this.#renewer.save();
    if (this.#renewer.appointment !== own.appointment) return settleMs;
    return outdated.some(isOutdated) ? retryMs : intervalMs;
  }

  async #exchange(name: string, own: Profile): Promise<void> {
    const { calls } = this.#options;
    const profile = await calls.tryCall(name, peerCalls.exchangeProfiles, own, callTimeoutMs);
    if (profile === undefined) {
      this.#sent.delete(name);
      return;
    }
    this.#received.set(name, profile);
    this.#sent.set(name, JSON.stringify(own));
  }

  async #ownProfile(): Promise<Profile> {
    const { config, settings, identity, storeFile, authority } = this.#options;
    await tryRefresh(storeFile, authority);
    return {
      settings: [
        ...comparedConfig(config, identity.cluster, settings()),
        ...comparedStore(config, identity.cluster, storeFile),
      ],
      renewal: ownRenewal(config, authority),
      appointment: this.#renewer.appointment,
    };
  }

  /** Includes the learners that will become voters. Empty unless this node is among them. */
  #voters(): readonly Member[] {
    const { members, identity } = this.#options;
    const voters = members.all.filter(({ readReplica }) => readReplica !== true);
    // Not by name: a replacement that replays the log would take itself for its predecessor.
    return voters.some(({ storeId }) => storeId === identity.store) ? voters : [];
  }

  #connectedPeers(): readonly string[] {
    const { config, transport } = this.#options;
    return this.#voters()
      .map(({ name }) => name)
      .filter((name) => name !== config.node.name && transport.isUp(name));
  }

  #known(own: Profile): readonly KnownVoter[] {
    const { config, transport } = this.#options;
    return this.#voters().map(({ name, storeId }): KnownVoter => {
      if (name === config.node.name) return { name, storeId, state: 'current', profile: own };
      const profile = this.#received.get(name);
      if (!transport.isUp(name)) return { name, storeId, state: 'down', profile };
      const isCurrent = profile !== undefined && this.#sent.has(name);
      return { name, storeId, state: isCurrent ? 'current' : 'untold', profile };
    });
  }

  #setAlarm(name: AlarmName, text: string | undefined): void {
    const { alarms, isLeader } = this.#options;
    if (text !== undefined && isLeader()) alarms.raise(name, text);
    else alarms.clear(name);
  }
}
