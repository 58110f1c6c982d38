// Clients that write through the sequencer, beside an attacker whose writes never end.
//
// The log is the witness of linearizability: every result, errors and repeats included, must be
// that of an entry committed between the request and its response.

import type { Outcome } from '#protocol/outcome.ts';
import {
  type Respond,
  refused,
  type WriteRefusal,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { Entry } from '#raft/types.ts';
import { TransactionRecord } from '#replication/transaction-record.ts';
import type { StepReply } from '#replication/writer-requests.ts';
import { proposeDeadlineMs } from '#service/limits.ts';
import { leadersOf } from '#test/sim/disk-faults.ts';
import { noFaults, timeScale } from '#test/sim/fault-profile.ts';
import type { Workload } from '#test/sim/sim-clients.ts';
import { type Incarnation, runOnNode, type SimNode } from '#test/sim/sim-node.ts';
import type { World } from '#test/sim/world.ts';
import { MixedEngines } from './mixed-engines.ts';
import {
  type Command,
  type Executed,
  encode,
  executedIn,
  type Statement,
} from './model-database.ts';
import { watchRank } from './model-ranking.ts';
import { ModelWriter } from './model-writer.ts';

const attacker = 'mallory';
const users = ['alice', 'alice', 'bob', 'carol', attacker];
const clientTimeoutMs = 200;

/** Short, so that requests expire in most runs. */
const shortDeadlineMs = 400;
const impatientMs = 20;

const requestOf = (command: Command, { hasSlowFaults }: World): WriteRequest => ({
  kind: 'write',
  user: command.user,
  requestId: command.id,
  command: encode(command),
  render: 1,
  limit: { ms: 15, name: 'the simulated limit' },
  // The check of availability needs the real deadline: a slow round trip takes half the short one.
  deadlineMs: hasSlowFaults ? proposeDeadlineMs / timeScale : shortDeadlineMs,
  // Every tenth client gives up early. Its request must then never enter the log.
  startWithinMs: !hasSlowFaults && command.id.endsWith('7') ? impatientMs : undefined,
});

/** What the calls of a transaction have in common. */
const callOf = (command: Command, world: World) => {
  const { command: encoded, render, ...queued } = requestOf(command, world);
  const stamp = () => ({ timeMs: 0, seed: new Uint8Array(16) });
  const transaction = new TransactionRecord({ id: command.id, user: command.user }, stamp);
  return { ...queued, transaction, step: { command: encoded, render } };
};

/** One request or transaction of a client, at one node. */
interface Operation {
  readonly command: Command;
  readonly writer: ModelWriter;
  /** The cluster's commit index when the operation began. */
  readonly commitIndex: number;
  /** The node's term then. */
  readonly term: number;
  readonly raft: Incarnation['node']['raft'];
  readonly isConcurrent?: true;
  readonly done: () => void;
}

export class WritePathClients implements Workload {
  completed = 0;
  readonly #worldOf: () => World;
  readonly #writers = new Map<Incarnation, ModelWriter>();
  readonly #engines: MixedEngines;
  readonly #logged = new Map<string, Executed & Pick<Entry, 'index' | 'term'>>();
  readonly #notApplied = new Set<string>();
  readonly #awaitingResponse = new Map<unknown, ModelWriter>();
  readonly #lastKeys = new Map<string, string>();
  #requests = 0;
  #stopped = false;

  readonly listener = {
    onApplied: (_incarnation: Incarnation, entry: Entry): void => this.#recordCommitted(entry),
    onReadState: (): void => undefined,
    afterTurn: (incarnation: Incarnation): void => this.#writerOf(incarnation).afterTurn(),
  };

  constructor(worldOf: () => World) {
    this.#worldOf = worldOf;
    this.#engines = new MixedEngines(worldOf, this.#writers);
  }

  get #world(): World {
    return this.#worldOf();
  }

  get idle(): boolean {
    const running = this.#world.nodes.map(
      ({ incarnation }) => incarnation && this.#writers.get(incarnation),
    );
    if (this.#engines.isMemberBlocked) return false;
    return ![...this.#awaitingResponse.values()].some((writer) => running.includes(writer));
  }

  start(): void {
    for (const user of users) this.#next(user);
    this.#injectFaults(this.#world.random.pick([40, 200, 2000]));
  }

  stop(): void {
    this.#stopped = true;
  }

  check(): void {
    for (const id of this.#notApplied) {
      if (this.#logged.has(id)) this.#world.fail(`${id} got "applied: no" but is in the log`);
    }
  }

  #next(user: string): void {
    if (this.#stopped) return;
    const world = this.#world;
    let isFinished = false;
    const done = (): void => {
      if (!isFinished) this.#next(user);
      isFinished = true;
    };
    const pauseMsMax = (user === attacker ? 200 : 25) * (world.slow.isQuiet ? 10 : 1);
    world.queue.schedule(1 + world.random.below(pauseMsMax), () => {
      world.queue.schedule(clientTimeoutMs, done);
      runOnNode(world, this.#target(), (incarnation) => {
        if (!world.slow.acceptsWrites(incarnation.node.id)) return;
        const { commitIndex } = world.checks;
        const writer = this.#writerOf(incarnation);
        const { raft } = incarnation.node;
        const { term } = raft.softState;
        const operation = { command: this.#command(user), writer, commitIndex, term, raft, done };
        if (world.random.chance(0.2)) this.#transact(operation);
        // Runs with slow faults are about who leads, which these do not affect.
        else if (!world.hasSlowFaults && world.random.chance(0.25))
          this.#transactConcurrently(operation);
        else if (world.random.chance(0.15)) this.#read(operation);
        else
          writer.sequencer.submit(
            requestOf(operation.command, world),
            this.#expectWrite(operation),
          );
      });
    });
  }

  #target(): SimNode {
    const { random, nodes } = this.#world;
    const leaders = leadersOf(this.#world);
    return random.pick(leaders.length > 0 && random.chance(0.9) ? leaders : nodes);
  }

  #command(user: string): Command {
    const { random } = this.#world;
    this.#requests += 1;
    const id = `r${this.#requests}`;
    const idempotencyKey = random.chance(0.1) ? (this.#lastKeys.get(user) ?? id) : id;
    this.#lastKeys.set(user, idempotencyKey);
    const kinds: Statement[] =
      user === attacker
        ? ['hang', 'hang-if-odd', 'hang-if-odd', 'exhaust-memory']
        : ['increment', 'increment-if-even'];
    if (random.chance(0.3)) kinds.push('increment-if-newer');
    return { id, user, idempotencyKey, statements: [random.pick(kinds)] };
  }

  #read({ writer, commitIndex, done }: Operation): void {
    const respond: Respond = this.#expectOneResponse(writer, (reply) => {
      if (reply.kind === 'outcome' && writer.appliedIndex < commitIndex) {
        this.#world.fail(`a strong read misses committed entry ${commitIndex}`);
      }
      done();
    });
    this.#world.counts.reads += 1;
    writer.sequencer.submitBarrier(respond);
  }

  /**
   * Takes the writer, runs the command's statement a few times with pauses between, and then
   * commits or rolls back.
   */
  #transact(operation: Operation, call = callOf(operation.command, this.#world)): void {
    const { command, writer } = operation;
    const { random, counts } = this.#world;
    const { sequencer } = writer;
    let steps = 1 + random.below(3);
    const onAborted = (): void => this.#abort(operation);
    const proceed = (stepResults: string): void => {
      if (this.#notApplied.has(command.id)) return;
      steps -= 1;
      if (steps >= 0)
        sequencer.runHeld({ ...call, kind: 'step' }, this.#expectStep(operation, call, proceed));
      else if (random.chance(0.1)) sequencer.rollBackHeld(refused('timeout', 'rolled back'));
      else {
        counts.transactions += 1;
        sequencer.commitHeld(
          { ...call, kind: 'commit' },
          this.#expectWrite(operation, stepResults),
        );
        if (random.chance(0.2)) this.#bounceLeadership();
      }
    };
    const onBegun = this.#expectOneResponse(writer, (refusal?: WriteRefusal) => {
      if (refusal === undefined) writer.later(this.#pauseMs(), () => proceed(''));
      else onAborted();
    });
    sequencer.hold({ ...call, kind: 'begin' }, onBegun, onAborted);
  }

  /** The same without the writer, although a few go on to take it. */
  #transactConcurrently(plain: Operation): void {
    const { random } = this.#world;
    const { id, user, statements } = plain.command;
    const own: Statement[] = [random.pick(['increment-unseen', 'read'] as const)];
    const isOwn = user !== attacker && random.chance(0.6);
    // No other request may repeat its key. The model lacks the digest by which a node refuses that.
    const idempotencyKey = `${id} concurrent`;
    const command = { id, user, idempotencyKey, statements: isOwn ? own : statements };
    const operation = { ...plain, command, isConcurrent: true } as const;
    const { sequencer } = operation.writer;
    const call = { ...callOf(command, this.#world), term: operation.term };
    let steps = 1 + random.below(3);
    /** A late commit waits for its node to lead again. */
    const commit = (stepResults: string, waitsLeft: number): void => {
      const { role, term } = operation.raft.softState;
      if (waitsLeft > 0 && (role !== 'leader' || term === operation.term)) {
        operation.writer.later(20, () => commit(stepResults, waitsLeft - 1));
        return;
      }
      const respond = this.#expectWrite(operation, stepResults);
      sequencer.submit({ ...call, kind: 'commit' }, (reply) => {
        if (reply.kind === 'outcome') this.#world.counts.concurrentCommits += 1;
        respond(reply);
      });
    };
    const proceed = (stepResults: string): void => {
      steps -= 1;
      if (steps >= 0)
        sequencer.submitStep({ ...call, kind: 'step' }, this.#expectStep(operation, call, proceed));
      else if (random.chance(0.1)) this.#transact(operation, call);
      else {
        const isLate = random.chance(0.1);
        if (isLate) this.#bounceLeadership();
        commit(stepResults, isLate ? 50 : 0);
      }
    };
    proceed('');
  }

  #pauseMs(): number {
    const { random } = this.#world;
    return random.below(random.chance(0.05) ? 100 : 4);
  }

  #abort({ command, done }: Operation): void {
    this.#notApplied.add(command.id);
    done();
  }

  /** Calls `proceed` with the results of all steps so far, after a pause. */
  #expectStep(
    operation: Operation,
    { transaction, step }: ReturnType<typeof callOf>,
    proceed: (stepResults: string) => void,
  ): (reply: StepReply) => void {
    const { writer, command } = operation;
    const world: World = this.#world;
    return this.#expectOneResponse(writer, (reply) => {
      if (!('json' in reply)) {
        if ('code' in reply && reply.code === 'transaction_conflict') world.counts.conflicts += 1;
        this.#abort(operation);
        return;
      }
      const [seen = ''] = reply.schemaPrefix;
      if (seen !== '' && !this.#logged.has(seen))
        world.fail(`${command.id} sees ${seen}, which is not committed`);
      transaction.add(step, reply);
      writer.later(this.#pauseMs(), () => proceed(Buffer.from(reply.json).toString()));
    });
  }

  /** @param stepResults the results that the steps of a transaction have returned */
  #expectWrite(operation: Operation, stepResults?: string): Respond {
    const { command, writer, commitIndex, term, done } = operation;
    const world: World = this.#world;
    const { id } = command;
    world.counts.writes += 1;
    return this.#expectOneResponse(writer, (reply) => {
      done();
      if (reply.kind === 'refused') {
        if (reply.applied === 'no') this.#notApplied.add(id);
        else world.counts.unknownOutcomes += 1;
        if (!reply.message.includes('exceeded')) return;
        world.counts.limitsExceeded += 1;
        if (!writer.hung.has(id)) world.fail(`${id} is blamed for another request`);
        return;
      }
      const entry = this.#logged.get(id);
      const result = textOf(reply.outcome);
      if (entry?.index !== reply.index) world.fail(`${id} has a result but no committed entry`);
      if (entry.result !== result || result !== (stepResults ?? result)) {
        world.fail(`the result of ${id} is not that of its entry`);
      }
      // The leader in between may have told its client that the transaction was not committed.
      if (entry.term !== term && operation.isConcurrent) world.fail(`${id} outlives its term`);
      if (entry.index <= commitIndex) world.fail(`${id} precedes an earlier write`);
      if (writer.appliedIndex < entry.index) world.fail(`${id} has a result but is not readable`);
      if (command.user !== attacker) this.completed += 1;
    });
  }

  #expectOneResponse<Reply extends unknown[]>(
    writer: ModelWriter,
    handle: (...reply: Reply) => void,
  ): (...reply: Reply) => void {
    const respond = (...reply: Reply): void => {
      if (!this.#awaitingResponse.delete(respond)) this.#world.fail('a request gets two responses');
      handle(...reply);
    };
    this.#awaitingResponse.set(respond, writer);
    return respond;
  }

  /** Crashes writers, cancels requests and plans transfers until the faults stop. */
  #injectFaults(everyMs: number): void {
    const world = this.#world;
    world.queue.schedule(world.random.below(2 * everyMs), () => {
      if (world.profile === noFaults) return;
      runOnNode(world, this.#target(), (incarnation) => {
        const writer = this.#writerOf(incarnation);
        if (world.random.chance(1 / 3)) writer.planTransfer(world.random.pick(world.nodes));
        else if (world.random.chance(0.3)) {
          const id = `r${this.#requests - world.random.below(3)}`;
          writer.sequencer.cancel(id, refused('timeout', 'cancelled'));
        } else {
          world.counts.writerCrashes += 1;
          writer.crash();
        }
      });
      this.#injectFaults(everyMs);
    });
  }

  /** Moves the leadership away and back, so that a slow execution ends in a later term. */
  #bounceLeadership(): void {
    const world = this.#world;
    const [leader] = leadersOf(world);
    if (leader === undefined || world.profile === noFaults) return;
    const other = world.random.pick(world.nodes);
    const transfer = (from: SimNode, to: SimNode) => () =>
      runOnNode(world, from, ({ node }) => node.raft.transferLeadership(to.id));
    world.queue.schedule(0, transfer(leader, other));
    world.queue.schedule(20 + world.random.below(40), transfer(other, leader));
  }

  #recordCommitted(entry: Entry): void {
    const executed = executedIn(entry);
    if (executed === undefined) return;
    const { id } = executed.command;
    const { index } = entry;
    if ((this.#logged.get(id)?.index ?? index) !== index) this.#world.fail(`${id} is logged twice`);
    this.#logged.set(id, { ...executed, index, term: entry.term });
  }

  #writerOf(incarnation: Incarnation): ModelWriter {
    const known = this.#writers.get(incarnation);
    if (known !== undefined) return known;
    const node = this.#world.nodeOf(incarnation.node.id) ?? this.#world.fail('unknown node');
    const writer = new ModelWriter(this.#world, node, incarnation, this.#engines.install(node));
    this.#engines.watch(node, incarnation, writer);
    if (this.#world.hasSlowFaults) watchRank(this.#world, incarnation, writer);
    this.#writers.set(incarnation, writer);
    return writer;
  }
}

const textOf = (outcome: Outcome): string =>
  'json' in outcome ? Buffer.from(outcome.json).toString() : outcome.kind;
