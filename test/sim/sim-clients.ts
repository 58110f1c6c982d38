// Simulated clients. Each runs sequential operations on registers and lists through the presumed
// leader. Every operation not known to have failed is recorded in the history.
import type { ProposeResult } from '#raft/ready.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import { SimulationFailure } from './checks.ts';
import { isLinearizable, type Operation } from './linearizability.ts';
import { type Incarnation, type NodeListener, runIn, type SimNode } from './sim-node.ts';
import { commandOf, encodeCommand, type Input, modelFor } from './workload.ts';
import type { World } from './world.ts';

const keys = ['register-1', 'register-2', 'list-1', 'list-2'] as const;

/** How long a client waits for a response. */
const clientTimeoutMs = 150;
const clientCount = 3;

const staleRead = ({ node }: Incarnation, index: LogIndex, committed: number): string =>
  `${node.id} reads at ${index} although ${committed} was committed when the read began`;

/** A unique command ID. The client's logical clock never repeats. */
const idOf = (calledAt: number): string => `c${calledAt}`;

interface Open {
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
  isOver: boolean;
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
  let open: Open[] = [];
  let clock = 0;
  let numbers = 0;
  let completed = 0;
  let isStopped = false;

  const record = (one: Open, output: string | undefined): void => {
    const history = histories.get(one.key) ?? [];
    histories.set(one.key, history);
    clock += 1;
    const returned = output === undefined ? undefined : { at: clock, output };
    history.push({ input: one.input, calledAt: one.calledAt, returned });
  };

  const end = (one: Open, outcome: { readonly output: string } | 'failed' | 'unknown'): void => {
    if (one.isOver) return;
    one.isOver = true;
    open = open.filter((other) => other !== one);
    if (outcome === 'unknown') {
      // A read without a response does not constrain the history.
      if (one.input.kind !== 'read') record(one, undefined);
    } else if (outcome !== 'failed') {
      completed += 1;
      record(one, outcome.output);
    }
    one.proceed();
  };

  const outputOf = (one: Open): string =>
    one.input.kind === 'read' ? (one.incarnation.values.get(one.key) ?? '') : '';

  const inputFor = (world: World, key: string): Input => {
    numbers += 1;
    if (world.random.chance(0.4)) return { kind: 'read', value: '' };
    return { kind: key.startsWith('list') ? 'append' : 'write', value: String(numbers) };
  };

  const begin = (world: World, one: Open, { node }: Incarnation): boolean => {
    if (one.input.kind === 'read' && world.random.chance(0.7)) {
      numbers += 1;
      one.readContext = numbers;
      return node.raft.readIndex(numbers) === undefined;
    }
    const proposed: ProposeResult =
      one.input.kind === 'read'
        ? node.raft.proposeBarrier()
        : node.raft.propose(
            encodeCommand({ id: idOf(one.calledAt), key: one.key, input: one.input }),
          );
    if (proposed.kind === 'accepted') one.proposed = proposed;
    return proposed.kind === 'accepted';
  };

  const targetOf = (world: World): SimNode => {
    const leading = world.nodes.filter(
      (sim) =>
        sim.incarnation?.node.raft.softState.role === 'leader' &&
        sim.pausedUntil <= world.queue.now,
    );
    return world.random.pick(
      leading.length > 0 && world.random.chance(0.9) ? leading : world.nodes,
    );
  };

  const next = (world: World): void => {
    if (isStopped) return;
    world.queue.schedule(1 + world.random.below(25), () => {
      const target = targetOf(world);
      const { incarnation } = target;
      const key = world.random.pick(keys);
      if (incarnation === undefined) {
        next(world);
        return;
      }
      clock += 1;
      const one: Open = {
        key,
        input: inputFor(world, key),
        calledAt: clock,
        incarnation,
        committed: world.checks.commitIndex,
        proposed: undefined,
        readAt: undefined,
        readContext: undefined,
        isOver: false,
        proceed: () => next(world),
      };
      if (one.input.kind === 'read') world.counts.reads += 1;
      else world.counts.writes += 1;
      open.push(one);
      runIn(world, target, (running) => {
        if (running === incarnation && !one.isOver && !begin(world, one, incarnation))
          end(one, 'failed');
      });
      world.queue.schedule(clientTimeoutMs, () => {
        if (!one.isOver) world.counts.unknownOutcomes += 1;
        end(one, 'unknown');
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
        for (const one of open) {
          if (one.incarnation !== incarnation || one.proposed?.index !== entry.index) continue;
          // Another entry has this index, so the proposal can never commit.
          if (one.proposed.term !== entry.term) end(one, 'failed');
          else end(one, { output: outputOf(one) });
        }
      },
      onReadState(incarnation, { context, index, refused }) {
        for (const one of open) {
          if (one.incarnation !== incarnation || one.readContext !== context) continue;
          if (refused) end(one, 'failed');
          else if (index >= one.committed) one.readAt = index;
          else throw new SimulationFailure(staleRead(incarnation, index, one.committed));
        }
      },
      afterTurn(incarnation) {
        for (const one of open) {
          if (one.incarnation !== incarnation || one.readAt === undefined) continue;
          if (incarnation.node.database.appliedIndex >= one.readAt)
            end(one, { output: outputOf(one) });
        }
      },
    },
    start(world) {
      for (let client = 0; client < clientCount; client += 1) next(world);
    },
    stop() {
      isStopped = true;
    },
    check() {
      for (const one of [...open]) end(one, 'unknown');
      const known = (operation: Operation<Input, string>): Operation<Input, string>[] => {
        if (operation.returned !== undefined) return [operation];
        const at = appliedAt.get(idOf(operation.calledAt));
        return at === undefined ? [] : [{ ...operation, returned: { at, output: undefined } }];
      };
      for (const [key, operations] of histories) {
        const history = operations.flatMap(known);
        if (isLinearizable(modelFor(history), history)) continue;
        throw new SimulationFailure(`the history of ${key} is not linearizable`);
      }
    },
  };
};
