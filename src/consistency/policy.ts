// Acts on diverged replicas. A follower that differs from the majority is quarantined. A leader
// transfers leadership first. Without a majority, only an alarm is raised.

import type { Leadership } from '#cluster/membership/leadership.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { Raft } from '#raft/raft.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Comparison, ComparisonResult } from './comparison.ts';
import { callTimeoutMs, ticksUntilConfirmed, ticksUntilLeaderStops } from './limits.ts';
import type { Quarantine } from './quarantine.ts';

export interface DivergencePolicyOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'followers'>;
  readonly leadership: Pick<Leadership, 'successor' | 'resign'>;
  readonly calls: PeerCalls;
  readonly comparison: Comparison;
  readonly quarantine: Quarantine;
  readonly alarms: Alarms;
}

/** What was compared. */
export type CheckKind = 'outcomes' | 'content';

interface QuarantineOrder {
  readonly reason: string;
  readonly index: number;
}

const alarmNames = { outcomes: 'outcomes_differ', content: 'content_differs' } as const;
const descriptions = { outcomes: 'the outcome of its statements', content: 'its content' } as const;

export class DivergencePolicy {
  readonly #options: DivergencePolicyOptions;
  /** Quarantine orders that followers have not yet acknowledged. */
  readonly #orders = new Map<string, QuarantineOrder>();
  /** Set while this node is a diverged leader. It enters quarantine after stepping down. */
  #ownFault:
    | (QuarantineOrder & { readonly candidates: readonly string[]; ticks: number })
    | undefined;
  #lastResultKey = '';
  #ticks = 0;

  constructor(options: DivergencePolicyOptions) {
    this.#options = options;
  }

  /** Called once a second on the leader, with the current comparison of outcomes. */
  tick(result: ComparisonResult, index: number): void {
    const resultKey = JSON.stringify(result);
    this.#ticks = resultKey === this.#lastResultKey ? this.#ticks + 1 : 1;
    this.#lastResultKey = resultKey;
    if (this.#ticks >= ticksUntilConfirmed) this.handleResult('outcomes', result, index);
    for (const [name, order] of this.#orders) void this.#send(name, order);
    this.#resign();
  }

  /** Called once a second on other nodes. */
  tickAsFollower(): void {
    const { alarms, quarantine } = this.#options;
    this.#orders.clear();
    this.#ticks = 0;
    alarms.clear('outcomes_differ');
    alarms.clear('content_differs');
    if (this.#ownFault === undefined) return;
    quarantine.begin(this.#ownFault.reason, this.#ownFault.index);
    this.#ownFault = undefined;
  }

  /** Whether this node is a diverged leader that has yet to step down. */
  get isDivergedLeader(): boolean {
    return this.#ownFault !== undefined;
  }

  /** Updates the alarm and schedules quarantines. */
  handleResult(check: CheckKind, result: ComparisonResult, index: number): void {
    const { alarms, self } = this.#options;
    if (result.kind === 'agree') {
      alarms.clear(alarmNames[check]);
      return;
    }
    const names = result.nodes.join(', ');
    const reason = `${descriptions[check]} up to entry ${index} differs from the majority`;
    if (result.kind === 'followers-differ') {
      alarms.raise(
        alarmNames[check],
        `${names}: ${reason}; it serves no reads until it has a snapshot`,
      );
      for (const name of result.nodes) this.#orders.set(name, { reason, index });
    } else if (result.kind === 'leader-differs') {
      alarms.raise(
        alarmNames[check],
        `${self} (the leader): ${reason}; transferring leadership to ${names}`,
      );
      this.#ownFault ??= { reason, index, candidates: result.nodes, ticks: 0 };
    } else if (result.kind === 'index-damaged') {
      alarms.raise(
        alarmNames[check],
        `${names}: a table does not match its indexes, and no majority can repair that; see "A damaged index" in docs/guides/recovery.md`,
      );
    } else {
      alarms.raise(
        alarmNames[check],
        `${names} and ${self} differ up to entry ${index}, and there is no majority of independent replicas, so no node is quarantined; see "Replicas differ" in docs/guides/recovery.md`,
      );
    }
  }

  /** Treats a damaged leader as diverged, provided that another voter can lead. */
  stepDownIfPossible(voters: readonly string[], recipient: string, index: number): void {
    const { raft, leadership, comparison } = this.#options;
    // If all replicas had the same damage, they would otherwise stop serving one by one.
    if ([recipient, ...voters].some((name) => comparison.isQuarantined(name))) return;
    const eligible = raft.followers.filter(
      ({ node, needsSnapshot }) => node !== recipient && !needsSnapshot,
    );
    const candidates = voters.filter((name) => eligible.some(({ node }) => node === name));
    if (leadership.successor((name) => this.#mayLead(name, candidates)) === undefined) return;
    this.#ownFault ??= { reason: 'its database is damaged', index, candidates, ticks: 0 };
  }

  /** Picks the most up-to-date candidate that is reachable and not quarantined. */
  transferLeadership(candidates: readonly string[]): void {
    void this.#options.leadership.resign((name) => this.#mayLead(name, candidates));
  }

  #mayLead(name: string, candidates: readonly string[]): boolean {
    return candidates.includes(name) && !this.#options.comparison.isQuarantined(name);
  }

  #resign(): void {
    const fault = this.#ownFault;
    if (fault === undefined) return;
    fault.ticks += 1;
    this.transferLeadership(fault.candidates);
    if (fault.ticks >= ticksUntilLeaderStops) {
      this.#options.quarantine.begin(fault.reason, fault.index);
    }
  }

  async #send(name: string, order: QuarantineOrder): Promise<void> {
    const { calls, comparison } = this.#options;
    const isDone =
      comparison.isQuarantined(name) ||
      (await calls.tryCall(name, peerCalls.requestQuarantine, order, callTimeoutMs));
    if (isDone === true && this.#orders.get(name) === order) this.#orders.delete(name);
  }
}
