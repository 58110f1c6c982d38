// Simulated clients. Each runs sequential operations on registers and lists through the presumed
// leader. Every operation not known to have failed is recorded in the history.
import type { ProposeResult } from '#raft/ready.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import { SimulationFailure } from './checks.ts';
import { isLinearizable, type Operation } from './linearizability.ts';
import { type Incarnation, type NodeListener, runOnNode, type SimNode } from './sim-node.ts';
import { commandOf, encodeCommand, type Input, modelFor } from './workload.ts';
import type { World } from './world.ts';

const keys = ['register-1', 'register-2', 'list-1', 'list-2'] as const;

/** How long a client waits for a response. */
const clientTimeoutMs = 150;
const clientCount = 3;

const describeStaleRead = ({ node }: Incarnation, index: LogIndex, committed: number): string =>
  `${node.id} reads at ${index} although ${committed} was committed when the read began`;

/** A unique command ID. The client's logical clock never repeats. */
const idOf = (calledAt: number): string => `c${calledAt}`;

interface PendingOperation {
  readonly key: string;
  readonly input: Input;
  readonly calledAt: number;
  readonly incarnation: Incarnation;
  /** The cluster's commit index when the operation began. A read must include it (6.4). */
  readonly committed: number;
  /** For writes and barrier reads, the proposed entry. */
  proposed: { readonly index: LogIndex; readonly term: number } | undefined;
  /** Reads by read index: the index to wait for, once it is known. */
  readAt: LogIndex | undefined;
  readContext: number | undefined;
  isFinished: boolean;
  readonly proceed: () => void;
}

/** The clients of a simulation. */
export interface Workload {
  readonly listener: NodeListener;
  /** The number of operations that have succeeded. */
  readonly completed: number;
  /** Whether no response from a running node is outstanding. */
  readonly idle: boolean;
  start(world: World): void;
  /** Stops starting operations. */
  stop(): void;
  /** Checks the history, once the cluster is at rest. @throws SimulationFailure */
  check(): void;
}

export const createSimClients = (): Workload => {
  const histories = new Map<string, Operation<Input, string>[]>();
  const appliedAt = new Map<string, number>();
  let pending: PendingOperation[] = [];
  let clock = 0;
  let counter = 0;
  let completed = 0;
  let isStopped = false;

  const record = (op: PendingOperation, output: string | undefined): void => {
    const history = histories.get(op.key) ?? [];
    histories.set(op.key, history);
    clock += 1;
    const returned = output === undefined ? undefined : { at: clock, output };
    history.push({ input: op.input, calledAt: op.calledAt, returned });
  };

  const finish = (
    op: PendingOperation,
    outcome: { readonly output: string } | 'failed' | 'unknown',
  ): void => {
    if (op.isFinished) return;
    op.isFinished = true;
    pending = pending.filter((other) => other !== op);
    if (outcome === 'unknown') {
      // A read without a response does not constrain the history.
      if (op.input.kind !== 'read') record(op, undefined);
    } else if (outcome !== 'failed') {
      completed += 1;
      record(op, outcome.output);
    }
    op.proceed();
  };

  const outputOf = (op: PendingOperation): string =>
    op.input.kind === 'read' ? (op.incarnation.values.get(op.key) ?? '') : '';

  const inputFor = (world: World, key: string): Input => {
    counter += 1;
    if (world.random.chance(0.4)) return { kind: 'read', value: '' };
    return { kind: key.startsWith('list') ? 'append' : 'write', value: String(counter) };
  };

  const begin = (world: World, op: PendingOperation, { node }: Incarnation): boolean => {
    if (op.input.kind === 'read' && world.random.chance(0.7)) {
      counter += 1;
      op.readContext = counter;
      return node.raft.readIndex(counter) === undefined;
    }
    const proposed: ProposeResult =
      op.input.kind === 'read'
        ? node.raft.proposeBarrier()
        : node.raft.propose(encodeCommand({ id: idOf(op.calledAt), key: op.key, input: op.input }));
    if (proposed.kind === 'accepted') op.proposed = proposed;
    return proposed.kind === 'accepted';
  };

  const targetOf = (world: World): SimNode => {
    const leaders = world.nodes.filter(
      (sim) =>
        sim.incarnation?.node.raft.softState.role === 'leader' &&
        sim.pausedUntil <= world.queue.now,
    );
    return world.random.pick(
      leaders.length > 0 && world.random.chance(0.9) ? leaders : world.nodes,
    );
  };

  const scheduleNext = (world: World): void => {
    if (isStopped) return;
    world.queue.schedule(1 + world.random.below(25), () => {
      const target = targetOf(world);
      const { incarnation } = target;
      const key = world.random.pick(keys);
      if (incarnation === undefined) {
        scheduleNext(world);
        return;
      }
      clock += 1;
      const op: PendingOperation = {
        key,
        input: inputFor(world, key),
        calledAt: clock,
        incarnation,
        committed: world.checks.commitIndex,
        proposed: undefined,
        readAt: undefined,
        readContext: undefined,
        isFinished: false,
        proceed: () => scheduleNext(world),
      };
      if (op.input.kind === 'read') world.counts.reads += 1;
      else world.counts.writes += 1;
      pending.push(op);
      runOnNode(world, target, (running) => {
        if (running === incarnation && !op.isFinished && !begin(world, op, incarnation))
          finish(op, 'failed');
      });
      world.queue.schedule(clientTimeoutMs, () => {
        if (!op.isFinished) world.counts.unknownOutcomes += 1;
        finish(op, 'unknown');
      });
    });
  };

  return {
    get completed() {
      return completed;
    },
    idle: true,
    listener: {
      onApplied(incarnation, entry: Entry) {
        const id = commandOf(entry)?.id;
        clock += 1;
        if (id !== undefined && !appliedAt.has(id)) appliedAt.set(id, clock);
        for (const op of pending) {
          if (op.incarnation !== incarnation || op.proposed?.index !== entry.index) continue;
          // Another entry has this index, so the proposal can never commit.
          if (op.proposed.term !== entry.term) finish(op, 'failed');
          else finish(op, { output: outputOf(op) });
        }
      },
      onReadState(incarnation, { context, index, refused }) {
        for (const op of pending) {
          if (op.incarnation !== incarnation || op.readContext !== context) continue;
          if (refused) finish(op, 'failed');
          else if (index >= op.committed) op.readAt = index;
          else throw new SimulationFailure(describeStaleRead(incarnation, index, op.committed));
        }
      },
      afterTurn(incarnation) {
        for (const op of pending) {
          if (op.incarnation !== incarnation || op.readAt === undefined) continue;
          if (incarnation.node.database.appliedIndex >= op.readAt)
            finish(op, { output: outputOf(op) });
        }
      },
    },
    start(world) {
      for (let client = 0; client < clientCount; client += 1) scheduleNext(world);
    },
    stop() {
      isStopped = true;
    },
    check() {
      for (const op of [...pending]) finish(op, 'unknown');
      const resolveOutcome = (operation: Operation<Input, string>): Operation<Input, string>[] => {
        if (operation.returned !== undefined) return [operation];
        const at = appliedAt.get(idOf(operation.calledAt));
        return at === undefined ? [] : [{ ...operation, returned: { at, output: undefined } }];
      };
      for (const [key, operations] of histories) {
        const history = operations.flatMap(resolveOutcome);
        if (isLinearizable(modelFor(history), history)) continue;
        throw new SimulationFailure(`the history of ${key} is not linearizable`);
      }
    },
  };
};
