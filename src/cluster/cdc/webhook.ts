// Supervises the process that posts captured changes, which runs only on the leader. The leader
// broadcasts the last delivered index (the high-water mark), so that its successor can resume
// there.

import type { NodeName } from '#base/identity/names.ts';
import type { Remote } from '#base/ipc/channel.ts';
import { startJob } from '#base/ipc/job.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import { type Sample, samplesOf } from '#base/telemetry/exposition.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Members } from '#cluster/membership/members.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { extraCaEnvironment } from '#config/process-environment.ts';
import type { WebhookSettings } from '#config/settings.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { LeaderTask, LeaderTasks } from '#replication/leader-tasks.ts';
import { historyOf } from './history.ts';
import { failuresBeforeAlarm, restartDelayMs, senderGraceMs } from './limits.ts';
import type { SenderState } from './sender.ts';
import type { SenderEvents, SenderService } from './sender-main.ts';

export interface WebhookOptions {
  readonly directory: string;
  readonly self: NodeName;
  /** If undefined, this node posts nothing but still stores the mark. */
  readonly webhook: WebhookSettings | undefined;
  /** Whether this node is the leader and its data can be trusted. */
  readonly mayRun: () => boolean;
  readonly raft: Pick<Raft, 'softState' | 'lastIndex'>;
  readonly members: Pick<Members, 'all' | 'latest'>;
  readonly calls: PeerCalls;
  readonly feed: Pick<ApplyFeed, 'appliedIndex'>;
  /** Its writer stores the high-water mark. */
  readonly supervisor: Pick<WriterSupervisor, 'noteHighWater'>;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly tasks: LeaderTasks;
  readonly log: Logger;
}

/** A lost broadcast is harmless, because the next one repeats it. */
const broadcastTimeoutMs = 1000;

export class Webhook {
  readonly #options: WebhookOptions;
  readonly #sender: LeaderTask | undefined;
  #process: Remote<SenderService> | undefined;
  #highWater = 0;
  #state: SenderState | undefined;
  /** The totals of previous sender processes. */
  readonly #previousTotals = { requests: 0, events: 0, failures: 0 };

  constructor(options: WebhookOptions) {
    this.#options = options;
    const { raft, calls, feed, webhook, mayRun, tasks } = options;
    calls.serve(peerCalls.changesSent, (index, from) => {
      const isFromLeader = String(raft.softState.leader) === from;
      if (isFromLeader && index <= feed.appliedIndex) this.#advanceMark(index);
    });
    if (webhook === undefined) return;
    this.#sender = tasks.add({
      mayRun,
      run: (signal) => this.#runSender(webhook, signal),
      retry: { firstMs: restartDelayMs },
      failure: 'changes are not posted',
      alarms: ['cdc_failed'],
    });
    tasks.add({
      mayRun,
      isReady: () => this.#highWater > 0,
      run: () => {
        this.#broadcastMark();
        return webhook.highWatermarkIntervalMs;
      },
      failure: 'the high-water mark was not sent',
    });
  }

  /** The receiver has all changes up to this entry. Undefined if no webhook is configured. */
  get deliveredIndex(): number | undefined {
    return this.#options.webhook && this.#highWater;
  }

  /** Has the sender read its secrets again. It does not wait, because their disk may hang. */
  reload(): void {
    if (this.#sender?.isRunning !== true) return;
    const { log } = this.#options;
    this.#process?.reload().then(
      () => log.info('the webhook has read its secrets again'),
      (error: unknown) => log.error({ err: error }, 'the webhook keeps its previous secrets'),
    );
  }

  /** The section of `/status`, without secrets; undefined if no webhook is configured. */
  status(): Record<string, unknown> | undefined {
    const { webhook } = this.#options;
    if (webhook === undefined) return undefined;
    const { origin } = new URL(webhook.endpoint);
    return {
      endpoint: origin,
      sending: this.#sender?.isRunning,
      high_water_mark: this.#highWater,
      ...this.#totals(),
      problem: this.#state?.problem ?? '',
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    if (this.#options.webhook === undefined) return [];
    const { requests, events, failures } = this.#totals();
    const lagEntries = Math.max(0, this.#options.feed.appliedIndex - this.#highWater);
    return samplesOf({
      stockade_cdc_high_water_index: this.#highWater,
      stockade_cdc_lag_entries: this.#sender?.isRunning ? lagEntries : undefined,
      stockade_cdc_requests_total: requests,
      stockade_cdc_events_total: events,
      stockade_cdc_failures_total: failures,
    });
  }

  #totals(): { readonly requests: number; readonly events: number; readonly failures: number } {
    const { requests = 0, events = 0 } = this.#state?.sent ?? {};
    return {
      requests: this.#previousTotals.requests + requests,
      events: this.#previousTotals.events + events,
      failures: this.#previousTotals.failures + (this.#state?.failures ?? 0),
    };
  }

  #broadcastMark(): void {
    const { self, members, calls } = this.#options;
    for (const { name } of members.all) {
      if (name === self) continue;
      void calls.tryCall(name, peerCalls.changesSent, this.#highWater, broadcastTimeoutMs);
    }
  }

  #advanceMark(index: number): void {
    if (index <= this.#highWater) return;
    this.#highWater = index;
    this.#options.supervisor.noteHighWater(index);
  }

  /** Lasts as long as the process. */
  async #runSender(webhook: WebhookSettings, signal: AbortSignal): Promise<number> {
    const { directory, self, members, raft, log } = this.#options;
    const history = historyOf(members.latest.record, raft.softState.term);
    using sender = startJob<SenderService>(
      new URL('./sender-main.ts', import.meta.url),
      'stockade-cdc',
      { environment: extraCaEnvironment(), cleanUpMs: senderGraceMs, signal },
    );
    sender.channel.serve<SenderEvents>({ stateChanged: (state) => this.#onState(state) });
    this.#process = sender.calls;
    await sender.calls.start({ directory, node: self, history, webhook });
    await sender.exited;
    if (!signal.aborted) log.error('the webhook sender exited; restarting it');
    Object.assign(this.#previousTotals, this.#totals());
    this.#state = undefined;
    return restartDelayMs;
  }

  #onState(state: SenderState): void {
    const { raft, alarms } = this.#options;
    this.#state = state;
    // It comes from the writer's files, and would make every later leader skip changes.
    if (state.highWater > raft.lastIndex) {
      alarms.raise(
        'cdc_failed',
        'changes are not posted: the captured ones claim entries beyond the log; replace this node',
      );
      return;
    }
    this.#advanceMark(state.highWater);
    if (state.problem === '') alarms.clear('cdc_failed');
    else if (state.consecutiveFailures >= failuresBeforeAlarm) {
      alarms.raise(
        'cdc_failed',
        `changes cannot be posted: ${state.problem}; see docs/guides/change-capture.md`,
      );
    }
  }
}
