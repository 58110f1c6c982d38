// A model of the writer process, driven by the real sequencer. It has a committed state, an open
// transaction and a marker, handles calls in order with random delays, and can die at any point.

import type { WriterUsage } from '#db/workers/writer/watchdog.ts';
import type { BlockedEntry, ReplayedStep } from '#db/writer/writer.ts';
import type { Outcome } from '#protocol/outcome.ts';
import { refused } from '#protocol/write-request.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import { ClusterClock } from '#replication/cluster-clock.ts';
import { Sequencer } from '#replication/sequencer.ts';
import type { WriterSample } from '#replication/writer-activity.ts';
import type {
  BatchDone,
  BatchedRequest,
  BeginRequest,
  CommitRequest,
  SequencedBatch,
  SequencedResult,
  SequencedWriter,
  StepReply,
  StepRequest,
} from '#replication/writer-requests.ts';
import { type Incarnation, runOnNode, type SimNode } from '#test/sim/sim-node.ts';
import type { World } from '#test/sim/world.ts';
import {
  type Command,
  decodeCommand,
  describeState,
  type Engine,
  emptyState,
  encode,
  execute,
  executedIn,
  type State,
  storesEngineValue,
  switchesSqlite,
} from './model-database.ts';

const residentBytesMax = 1000;
const blockMsMax = 30;
const tickMs = 10;
const conflict = refused('transaction_conflict', 'a result has changed');

interface Transaction {
  state: State;
  readonly entries: { readonly index: number; readonly data: Uint8Array }[];
  /** The statements of a held transaction so far. */
  held: Command | undefined;
}

/** Everything that is lost when the process dies. */
interface WriterProcess {
  readonly calls: (() => void)[];
  busy: boolean;
  /** A COMMIT that has no reply yet. While it is held back, so are entries from the log. */
  commit?: 'held-back' | 'sent' | undefined;
  transaction?: Transaction | undefined;
  hanging?: { readonly sinceMs: number; readonly command: Command };
}

/** What outlasts a restart of the node. */
export interface Installation {
  engine: Engine;
  /** The last entry in the database, unless a power cut or a disk fault has lost it. */
  appliedIndex: number;
  /** Whether its release ships the second SQLite. */
  hasSecondSqlite: boolean;
  /** Whether the node knows of another that has the other engine. */
  readonly seesOtherEngine: () => boolean;
}

/** The write path of one running node. */
export class ModelWriter implements SequencedWriter {
  readonly sequencer: Sequencer;
  /** The last entry committed to the database: what a reader sees. */
  appliedIndex = 0;
  /** Ids of the commands that did not end. Only these may be blamed for exceeding a limit. */
  readonly hung = new Set<string>();
  /** The next entry, if another engine got another result, or this release lacks its SQLite. */
  blocked: (BlockedEntry & { readonly engine?: Engine }) | undefined;
  onApplied: ((entry: Entry) => void) | undefined;
  readonly #installation: Installation;
  readonly #world: World;
  readonly #node: SimNode;
  readonly #incarnation: Incarnation;
  #state = emptyState;
  #lastTimes = { clusterTimeMs: 0, trueTimeMs: 0 };
  /** The node's, so it outlives a writer process. */
  readonly #clusterClock: ClusterClock;
  #process: WriterProcess | undefined;
  #marker = 0;
  /** Each step of a call counts as one wait for the disk. */
  #waits = 0;
  #extraDelayMs = 0;
  #targetIndex = 0;
  #isTransferPlanned = false;
  #waking = false;
  #ticking = false;
  /** The entries that Raft has committed on this node. A snapshot replaces the array. */
  #log: readonly Entry[];

  constructor(world: World, node: SimNode, incarnation: Incarnation, installation: Installation) {
    this.#installation = installation;
    this.#world = world;
    this.#node = node;
    this.#incarnation = incarnation;
    this.#log = incarnation.node.database.applied;
    this.sequencer = new Sequencer({
      raft: incarnation.node.raft,
      writer: this,
      clock: { monotonicMs: () => world.queue.now },
      wake: () => this.#wake(),
      fingerprint: ({ requestId }) => requestId,
      residentBytesMax,
      blockMsMax,
    });
    this.#restore(Math.min(installation.appliedIndex, this.#log.length));
    this.#clusterClock = new ClusterClock(() => world.queue.now, this.#lastTimes.clusterTimeMs);
    this.#restart();
  }

  get isSwitched(): boolean {
    return this.#state.isSwitched;
  }

  /** Passes on what Raft did in the last turn. */
  afterTurn(): void {
    const { applied, appliedIndex } = this.#incarnation.node.database;
    if (applied !== this.#log) {
      this.#log = applied;
      this.installSnapshot(appliedIndex);
    }
    this.sequencer.committed(appliedIndex);
  }

  /** Replaces the database with that of a node which has applied the entries up to `index`. */
  installSnapshot(index: number): void {
    this.crash();
    this.sequencer.outcomesUnknown(index);
    this.#restore(index);
    this.#clusterClock.continueFrom(this.#lastTimes.clusterTimeMs);
  }

  /** The process dies without the sequencer having asked for it. */
  crash(): void {
    if (this.#process === undefined) return;
    this.#restart();
    this.sequencer.writerLost();
  }

  /** What the node would see of the process. Undefined if it has nothing to do. */
  sample(): WriterSample | undefined {
    const process = this.#process;
    if (process?.busy !== true) return undefined;
    return {
      task: this.sequencer.startedCount + this.appliedIndex,
      activity: { pid: 1, cpuMs: 0, waits: this.#waits, isRunnable: false },
    };
  }

  /** Runs `action` in the node process after a delay, unless the node has crashed by then. */
  later(delayMs: number, action: () => void): void {
    this.#world.queue.schedule(delayMs, () =>
      runOnNode(this.#world, this.#node, action, this.#incarnation),
    );
  }

  /** A planned transfer, with the steps of `Leadership`. If it fails, writes go on. */
  planTransfer(to: SimNode): void {
    if (this.#isTransferPlanned) return;
    const { sequencer } = this;
    const { queue, counts, random } = this.#world;
    const limitMs = queue.now + blockMsMax;
    const poll = (): void => {
      const isOverdue = queue.now >= limitMs;
      if (!sequencer.mayTransfer) {
        if (isOverdue) this.#fail('delays a transfer beyond the limit');
        this.later(tickMs, poll);
        return;
      }
      if (sequencer.state !== 'following') {
        if (!isOverdue) this.#fail('has its transaction cut short by a transfer');
        counts.overdueTransfers += 1;
      }
      this.#incarnation.node.raft.transferLeadership(to.id);
      this.later(random.below(40), () => {
        this.#isTransferPlanned = false;
        sequencer.resume();
      });
    };
    if (sequencer.state === 'holding') counts.waitingTransfers += 1;
    this.#isTransferPlanned = true;
    sequencer.pause();
    poll();
  }

  applyThrough(index: LogIndex): void {
    if (index <= this.#targetIndex) return;
    this.#targetIndex = index;
    this.#applyFromLog();
  }

  execute(batch: SequencedBatch, done: BatchDone): void {
    if (this.#isTransferPlanned) this.#fail('begins a batch during a transfer');
    this.#noteStart('earlyBatches');
    this.#call((process) => {
      const transaction = this.#begin(process);
      if (batch.firstIndex !== this.appliedIndex + 1) this.#fail('executes ahead of its database');
      const executions: SequencedResult[] = [];
      for (const [at, request] of batch.requests.entries()) {
        this.#marker = batch.firstTicket + at;
        const execution = this.#executeRequest(transaction, batch, request);
        if (execution === undefined) return;
        executions.push(execution);
        if (this.#world.random.chance(0.15)) break;
      }
      if (transaction.entries.length === 0) process.transaction = undefined;
      this.#reply(() => done(executions));
    });
  }

  begin(_request: BeginRequest, done: () => void): void {
    if (this.#isTransferPlanned) this.#fail('begins a transaction during a transfer');
    this.#noteStart('earlyTransactions');
    this.#call((process) => {
      this.#begin(process);
      this.#reply(done);
    });
  }

  run({ transaction: record, step }: StepRequest, done: (reply: StepReply) => void): void {
    const replayed = record.takeReplayed();
    this.#call(() => {
      const transaction = this.#transaction();
      transaction.held = joined([transaction.held, ...commandsOf([...replayed, step])]);
      const reply = this.#step(transaction.state, transaction.held, replayed, 'ran');
      if (reply !== undefined) this.#reply(() => done(reply));
    });
  }

  finish(batch: SequencedBatch<CommitRequest>, done: BatchDone): void {
    // Checking deferred keys can take long enough for two elections.
    if (this.#world.random.chance(0.25)) this.#extraDelayMs = 90;
    this.#call(() => {
      const transaction = this.#transaction();
      const command = transaction.held ?? this.#fail('commits a transaction without a step');
      const execution = this.#executeOne(transaction, batch, command);
      this.#reply(() => done(execution === undefined ? [] : [execution]));
    });
  }

  /** Sometimes holds the call back, as the apply feed does while a content check begins. */
  commit(entries: readonly Entry[]): boolean {
    const process = this.#process ?? this.#fail('is told to commit after it has died');
    const { random } = this.#world;
    if (random.chance(0.9)) {
      this.#sendCommit(process, entries);
      return true;
    }
    process.commit = 'held-back';
    this.later(random.below(10), () => {
      if (this.#process !== process) return;
      this.#sendCommit(process, entries);
      this.#applyFromLog();
    });
    return false;
  }

  #noteStart(count: 'earlyBatches' | 'earlyTransactions'): void {
    const process = this.#process ?? this.#fail('is sent a request after it has died');
    if (process.commit === 'sent') this.#world.counts[count] += 1;
  }

  #sendCommit(process: WriterProcess, entries: readonly Entry[]): void {
    process.commit = 'sent';
    this.#call(() => {
      const transaction = this.#transaction();
      for (const { index, data } of transaction.entries) {
        if (this.#log[index - 1]?.data !== data) this.#fail(`commits uncommitted entry ${index}`);
      }
      if (entries.length !== transaction.entries.length) this.#fail('commits an unlogged request');
      process.transaction = undefined;
      this.#replay(entries);
      this.#reply(() => {
        process.commit = undefined;
        this.sequencer.applied(entries, []);
      });
    });
  }

  rollback(): void {
    this.#call((process) => {
      process.transaction = undefined;
    });
  }

  kill(): void {
    this.#restart();
  }

  usage(): WriterUsage {
    const hanging = this.#process?.hanging;
    const allocates = hanging?.command.statements.includes('exhaust-memory');
    return {
      ticket: this.#marker,
      cpuMs: hanging === undefined ? 0 : this.#world.queue.now - hanging.sinceMs,
      residentBytes: allocates ? residentBytesMax + 1 : 0,
    };
  }

  /** Undefined if it hangs. Unlike the real writer, it does not insist that steps come first. */
  #executeRequest(
    transaction: Transaction,
    batch: SequencedBatch,
    request: BatchedRequest,
  ): SequencedResult | undefined {
    if (request.kind === 'write')
      return this.#executeOne(transaction, batch, decodeCommand(request.command));
    const { replayed } = request.transaction;
    const command = joined(
      commandsOf(request.kind === 'step' ? [...replayed, request.step] : replayed),
    );
    const reply = this.#step(transaction.state, command, replayed, 'tried');
    if (reply === undefined) return undefined;
    if (request.kind === 'step') return { kind: 'step', reply, wallMs: 1 };
    if (reply.kind === 'refused') return { kind: 'unlogged', reply, wallMs: 1 };
    return this.#executeOne(transaction, batch, command);
  }

  /** The result is that of all steps so far. `schemaPrefix` names the last entry that they saw. */
  #step(
    state: State,
    command: Command,
    replayed: readonly ReplayedStep[],
    kind: 'ran' | 'tried',
  ): StepReply | undefined {
    const result = this.#executeOrHang(state, command)?.result;
    if (result === undefined) return undefined;
    if (!result.startsWith(replayed.at(-1)?.digest ?? '')) return conflict;
    const flags = { failed: false, rolledBack: false, onlyReads: false };
    const ran = { ...flags, json: Buffer.from(result), schemaPrefix: [state.lastId], costs: [] };
    return kind === 'ran' ? { ...ran, kind } : { ...ran, kind, digest: result, cpuMs: 0 };
  }

  #executeOne(
    transaction: Transaction,
    batch: SequencedBatch,
    command: Command,
  ): SequencedResult | undefined {
    const executed = this.#executeOrHang(transaction.state, command);
    if (executed === undefined) return undefined;
    const { result, state } = executed;
    const data = encode({
      command,
      engine: this.#installation.engine,
      digestsRows: this.#installation.seesOtherEngine(),
      before: describeState(transaction.state),
      result,
      clusterTimeMs: this.#clusterClock.nowMs(),
      trueTimeMs: Math.floor(this.#world.queue.now),
    });
    transaction.state = state;
    transaction.entries.push({ index: batch.firstIndex + transaction.entries.length, data });
    return { kind: 'entry', data, outcome: outcomeOf(result), wallMs: 1 };
  }

  #executeOrHang(state: State, command: Command): ReturnType<typeof execute> {
    this.#requireSqlite(state);
    const executed = execute(state, command, this.#installation.engine);
    if (executed === undefined && this.#process !== undefined) {
      this.#process.hanging = { sinceMs: this.#world.queue.now, command };
      this.hung.add(command.id);
    }
    return executed;
  }

  #applyFromLog(): void {
    if (this.#process?.commit === 'held-back') return;
    const index = this.#targetIndex;
    this.#call((process) => {
      const entries = this.#log.slice(this.appliedIndex, index);
      if (entries.length === 0 || this.blocked !== undefined) return;
      if (process.transaction !== undefined) this.#fail('applies the log in an open transaction');
      this.#replay(entries);
      const applied = entries.filter((entry) => entry.index <= this.appliedIndex);
      if (applied.some(executedIn)) this.#clusterClock.continueFrom(this.#lastTimes.clusterTimeMs);
      if (applied.length > 0) this.#reply(() => this.sequencer.applied(applied, []));
    });
  }

  /** Builds the database as the engines that executed its entries did. */
  #restore(index: number): void {
    for (const entry of this.#log.slice(this.appliedIndex, index)) {
      const leader = executedIn(entry);
      // A real node refuses such a database, until the operator has upgraded it.
      if (leader && switchesSqlite(leader.command)) this.#installation.hasSecondSqlite = true;
      this.#replay([entry], leader?.engine);
    }
  }

  /** Applies entries as a follower does, and checks each against what its leader saw. */
  #replay(entries: readonly Entry[], engine = this.#installation.engine): void {
    for (const entry of entries) {
      const { index } = entry;
      if (index !== this.appliedIndex + 1) this.#fail(`skips to entry ${index}`);
      const leader = executedIn(entry);
      if (leader !== undefined) {
        if (switchesSqlite(leader.command) && !this.#installation.hasSecondSqlite) {
          this.blocked = { index, reason: 'needs another SQLite' };
          this.#world.counts.switchesBlocked += 1;
          return;
        }
        this.#requireSqlite(this.#state);
        const local = execute(this.#state, leader.command, engine);
        if (local === undefined) this.#fail(`never finishes entry ${index}`);
        const storesOther = engine !== leader.engine && storesEngineValue(leader.command);
        const isOtherOutcome = local.result !== leader.result && engine !== leader.engine;
        if (isOtherOutcome || (storesOther && leader.digestsRows)) {
          this.blocked = { index, engine: leader.engine, reason: 'has another result' };
          this.#world.counts.entriesBlocked += 1;
          return;
        }
        if (describeState(this.#state) !== leader.before || local.result !== leader.result) {
          this.#fail(`applies entry ${index} to a state that its leader did not see`);
        }
        if (local.state.isSwitched && !this.isSwitched) this.#world.counts.sqlitesSwitched += 1;
        this.#state = local.state;
        const elapsedMs = leader.clusterTimeMs - this.#lastTimes.clusterTimeMs;
        if (elapsedMs < 0 || elapsedMs > leader.trueTimeMs - this.#lastTimes.trueTimeMs) {
          this.#fail(`sees cluster time jump by ${elapsedMs} ms at entry ${index}`);
        }
        this.#lastTimes = leader;
      }
      this.onApplied?.(entry);
      this.appliedIndex = index;
      this.#installation.appliedIndex = index;
    }
  }

  #requireSqlite({ isSwitched }: State): void {
    if (isSwitched && !this.#installation.hasSecondSqlite) this.#fail('runs the wrong SQLite');
  }

  #begin(process: WriterProcess): Transaction {
    if (process.transaction !== undefined) this.#fail('begins a second transaction');
    process.transaction = { state: this.#state, entries: [], held: undefined };
    return process.transaction;
  }

  #transaction(): Transaction {
    return this.#process?.transaction ?? this.#fail('has no open transaction');
  }

  #restart(): void {
    this.#process = undefined;
    this.blocked = undefined;
    this.later(1 + this.#world.random.below(15), () => {
      this.#process = { calls: [], busy: false };
      const term = this.#log[this.appliedIndex - 1]?.term ?? 0;
      this.sequencer.writerReady({ index: this.appliedIndex, term });
      this.#applyFromLog();
    });
  }

  #call(handle: (process: WriterProcess) => void): void {
    const process = this.#process;
    if (process === undefined) return;
    process.calls.push(() => handle(process));
    this.#work(process);
  }

  /** A reply is a step of its own, so the process can die between the work and its reply. */
  #reply(deliver: () => void): void {
    this.#process?.calls.unshift(deliver);
  }

  #work(process: WriterProcess): void {
    if (process.busy || process.hanging !== undefined || process.calls.length === 0) return;
    process.busy = true;
    const { random, profile } = this.#world;
    const delayMs =
      this.#extraDelayMs + random.below(random.chance(profile.slowSyncChance) ? 120 : 3);
    this.#extraDelayMs = 0;
    const step = (): void => {
      if (this.#process !== process) return;
      this.#waits += 1;
      process.calls.shift()?.();
      process.busy = false;
      this.#work(process);
    };
    this.#world.slow.pass(this.#node.id, 'writer', () => this.later(delayMs, step));
  }

  #wake(): void {
    if (this.#waking) return;
    this.#waking = true;
    this.later(0, () => {
      this.#waking = false;
      this.sequencer.advance();
      this.#tick();
    });
  }

  #tick(): void {
    if (this.#ticking || this.sequencer.size === 0) return;
    this.#ticking = true;
    this.later(tickMs, () => {
      this.#ticking = false;
      this.sequencer.tick();
      this.#tick();
    });
  }

  #fail(problem: string): never {
    return this.#world.fail(`the writer of ${this.#node.id} ${problem}`);
  }
}

const commandsOf = (steps: readonly { readonly command: Uint8Array }[]): readonly Command[] =>
  steps.map(({ command }) => decodeCommand(command));

/** The steps of a transaction as one command. */
const joined = (steps: readonly (Command | undefined)[]): Command => {
  const commands = steps.filter((step) => step !== undefined);
  return { ...(commands[0] as Command), statements: commands.flatMap((one) => one.statements) };
};

const outcomeOf = (text: string): Outcome => ({
  kind: 'results',
  json: Buffer.from(text),
  error: '',
  microseconds: 0,
});
