// Acts on diverged replicas. One that differs from the majority is quarantined. If that is the
// leader, the ranking replaces it. Without a majority, only an alarm is raised.

import { StallCounter } from '#base/io/stall-counter.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Ranking } from '#cluster/leadership/ranking.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { Comparison, ComparisonResult } from './comparison.ts';
import { callTimeoutMs, ticksUntilConfirmed } from './limits.ts';
import type { Quarantine } from './quarantine.ts';
import type { Witnesses } from './witnesses.ts';

export interface DivergencePolicyOptions {
  readonly self: string;
  readonly ranking: Pick<Ranking, 'successors' | 'canWrite'>;
  readonly calls: PeerCalls;
  readonly comparison: Comparison;
  readonly quarantine: Quarantine;
  readonly witnesses: Pick<Witnesses, 'finding' | 'recordFinding'>;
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

/** The message of the alarm, or an empty string. */
const describeFinding = (self: string, result: ComparisonResult, reason: string, index: number) => {
  if (result.kind === 'agree') return '';
  const names = result.nodes.join(', ');
  return {
    'followers-differ': `${names}: ${reason}; it serves no reads until it has a snapshot`,
    'leader-differs': `${self}: ${reason}; it leaves the leadership to ${names}`,
    'index-damaged': `${names}: a table does not match its indexes, and no majority can repair that; see "A damaged index" in docs/guides/recovery.md`,
    'no-majority': `${names} and ${self} differ up to entry ${index}, and there is no majority of independent replicas, so no node is quarantined; see "Replicas differ" in docs/guides/recovery.md`,
  }[result.kind];
};

export class DivergencePolicy {
  readonly #options: DivergencePolicyOptions;
  /** Quarantine orders that followers have not yet acknowledged. */
  readonly #orders = new Map<string, QuarantineOrder>();
  /** On a diverged leader: the only voters that may succeed it. */
  #successors: readonly string[] | undefined;
  readonly #result = new StallCounter();

  constructor(options: DivergencePolicyOptions) {
    this.#options = options;
  }

  /** Called once a second on the leader, with the current comparison of outcomes. */
  tick(result: ComparisonResult, index: number): void {
    this.#result.tick(JSON.stringify(result));
    if (this.#result.ticks >= ticksUntilConfirmed) this.handleResult('outcomes', result, index);
    for (const [name, order] of this.#orders) void this.#send(name, order);
  }

  /** Called once a second on other nodes. */
  tickAsFollower(): void {
    const { alarms } = this.#options;
    this.#orders.clear();
    this.#result.tick(undefined);
    this.#successors = undefined;
    alarms.clear('outcomes_differ');
    alarms.clear('content_differs');
  }

  /** Updates the alarm and schedules quarantines. */
  handleResult(check: CheckKind, result: ComparisonResult, index: number): void {
    const { witnesses, self } = this.#options;
    const reason = `${descriptions[check]} up to entry ${index} differs from the majority`;
    const finding = describeFinding(self, result, reason, index);
    if (check === 'content') witnesses.recordFinding(finding, index);
    this.#show(alarmNames[check], finding);
    if (result.kind === 'leader-differs') this.#quarantineLeader(reason, index, result.nodes);
    if (result.kind !== 'followers-differ') return;
    for (const name of result.nodes) this.#orders.set(name, { reason, index });
  }

  /** Call it on the leader. The last content check may have been that of another leader. */
  showContentFinding(): void {
    this.#show('content_differs', this.#options.witnesses.finding);
  }

  /** Treats a damaged leader as diverged, provided that another voter can lead. */
  onLeaderDamaged(voters: readonly string[], recipient: string, index: number): void {
    const { ranking, comparison } = this.#options;
    // If all replicas had the same damage, they would otherwise stop serving one by one.
    if ([recipient, ...voters].some((name) => comparison.isQuarantined(name))) return;
    if (!ranking.successors.some(({ node }) => node !== recipient && ranking.canWrite(node)))
      return;
    const successors = voters.filter((name) => name !== recipient);
    this.#quarantineLeader('its database is damaged', index, successors);
  }

  /** A diverged leader may be succeeded only by a voter of the majority that differs from it. */
  mayLead(name: string): boolean {
    return this.#successors?.includes(name) ?? true;
  }

  #show(alarm: (typeof alarmNames)[CheckKind], finding: string): void {
    if (finding === '') this.#options.alarms.clear(alarm);
    else this.#options.alarms.raise(alarm, finding);
  }

  #quarantineLeader(reason: string, index: number, successors: readonly string[]): void {
    this.#successors ??= successors;
    this.#options.quarantine.begin(reason, index);
  }

  async #send(name: string, order: QuarantineOrder): Promise<void> {
    const { calls, comparison } = this.#options;
    const isDone =
      comparison.isQuarantined(name) ||
      (await calls.tryCall(name, peerCalls.requestQuarantine, order, callTimeoutMs));
    if (isDone === true && this.#orders.get(name) === order) this.#orders.delete(name);
  }
}
