// The operator's commands, which go through the product's code on any voter: nodes join, stop, are
// promoted, removed and replaced. Like a script, the operator repeats what has not succeeded.
import { CodedError } from '#base/errors.ts';
import { seedsFileName } from '#config/data-directory/identity-file.ts';
import { writeMemberList } from '#config/data-directory/node-files.ts';
import { membersOf } from './conditions.ts';
import { Machine } from './machine.ts';
import { type ClusterNode, stopNode } from './node.ts';
import type { World } from './world.ts';

const machinesMax = 7;
const retryIntervalMs = 2000;

export class Operator {
  readonly #world: World;
  /** Those that wait for their admission, and whether each has a token. The others bootstrap. */
  readonly #joining = new Map<Machine, { readonly hasToken: boolean }>();
  /** Those to be removed, and what follows. */
  readonly #leaving = new Map<Machine, () => void>();
  readonly #removed = new Set<Machine>();
  readonly #commands = new Set<ClusterNode>();
  #machineCount = 0;

  constructor(world: World) {
    this.#world = world;
    world.scheduler.every(world.scheduler.outside, retryIntervalMs, () => this.#pursue());
  }

  addMachine(name = `n${this.#machineCount + 1}`): Machine {
    const machine = new Machine(this.#world, name, this.#machineCount++);
    this.#world.machines.set(name, machine);
    return machine;
  }

  join(name?: string): void {
    const { committed, machines, random, trace } = this.#world;
    if (committed === undefined || machines.size >= machinesMax) return;
    const machine = this.addMachine(name);
    const hasToken = random.chance(0.5);
    machine.isReadReplica = random.chance(0.2);
    trace?.(`${machine.id} joins${machine.isReadReplica ? ' as a read replica' : ''}`);
    this.#joining.set(machine, { hasToken });
    if (!hasToken) machine.start();
    this.#pursue();
  }

  /** The removed node runs on for a while, unless it is lost. Another may then take its name. */
  remove(machine: Machine, isReplaced: boolean): void {
    const { scheduler, random, machines } = this.#world;
    if (this.#leaving.has(machine)) return;
    this.#leaving.set(machine, () =>
      scheduler.after(scheduler.outside, random.below(machine.isLost ? 500 : 8000), () => {
        if (machines.get(machine.id) !== machine) return;
        machine.cutPower();
        machine.isLost = true;
        machines.delete(machine.id);
        if (isReplaced) this.join(random.chance(0.5) ? machine.id : undefined);
      }),
    );
    this.#pursue();
  }

  promote(): void {
    const replica = membersOf(this.#world).find(({ isReadReplica }) => isReadReplica);
    if (replica === undefined) return;
    replica.isReadReplica = false;
    this.#run(`promote ${replica.id}`, this.#anyVoter(), ({ membership }) =>
      membership.request({ type: 'promote', name: replica.id }),
    );
  }

  /** In a flawless cluster, a transfer must succeed. */
  transfer(): void {
    const { random, counts } = this.#world;
    const [node, target] = [this.#anyVoter(), this.#anyVoter()];
    if (target === undefined || target.raft.membership.voters.length < 2) return;
    const to = random.chance(0.5) ? target.machine.id : '';
    const requireSuccess = this.#expectSuccess('a transfer');
    this.#run(`transfer ${to}`, node, async ({ leadership }) => {
      await leadership.transfer(to).catch((error: Error) => {
        requireSuccess(error.message);
        throw error;
      });
      counts.transfers += 1;
    });
  }

  /** In a flawless cluster, a leader must hand over before it exits. */
  stop(machine: Machine, afterExit: () => void): void {
    const world = this.#world;
    const { node } = machine;
    if (node?.phase !== 'running') return;
    const leaves = world.random.chance(0.15);
    const requireSuccess = this.#expectSuccess('a stop');
    this.#run(leaves ? 'stop and leave' : 'stop', node, async () => {
      await stopNode(world, node, leaves);
      if (node.leadership.isLeader && node.raft.membership.voters.length > 1)
        requireSuccess('the node still leads');
      world.counts.stops += 1;
      machine.kill();
      afterExit();
    });
  }

  /** Returns what to call with a failure. It is one only if nothing else has happened meanwhile. */
  #expectSuccess(action: string): (problem: string) => void {
    const world = this.#world;
    const { invariants } = world;
    const { isSettled, actionCount } = invariants;
    return (problem) => {
      if (isSettled && invariants.actionCount <= actionCount + 1 && !invariants.hasLowDisk)
        world.fail(`${action} fails in a flawless cluster: ${problem}`);
    };
  }

  #pursue(): void {
    const world = this.#world;
    const { committed, counts } = world;
    for (const node of this.#commands) if (!node.process.isAlive) this.#commands.delete(node);
    world.invariants.commandCount = this.#commands.size;
    if (committed === undefined) return;
    const members = membersOf(world);
    for (const [machine, { hasToken }] of this.#joining) {
      const { member, isReadReplica: readReplica, config, effects } = machine;
      if (machine.admittedIndex === Infinity) {
        const change = { type: 'admit-offline', member, readReplica } as const;
        this.#run(`admit ${machine.id}`, this.#idleVoter(), (node) =>
          node.membership.request(change),
        );
        continue;
      }
      this.#joining.delete(machine);
      counts.admissions += 1;
      if (!hasToken) continue;
      const seeds = committed.record.members.filter(
        (one) => !one.readReplica && one.name !== member.name,
      );
      writeMemberList(config.node.data, seedsFileName, seeds, effects);
      machine.hasJoined = true;
      machine.start();
    }
    for (const machine of world.machines.values()) {
      // A node that has left, or was reaped.
      if (machine.admittedIndex < Infinity && !members.includes(machine))
        this.remove(machine, true);
    }
    for (const [machine, takeAway] of this.#leaving) {
      if (members.includes(machine)) {
        this.#run(`remove ${machine.id}`, this.#idleVoter(machine), (node) =>
          node.membership.removeOnce(machine.id),
        );
      } else if (!this.#removed.has(machine)) {
        this.#removed.add(machine);
        counts.removals += 1;
        takeAway();
      }
    }
  }

  #anyVoter(): ClusterNode | undefined {
    const voters = membersOf(this.#world).flatMap(({ id, node }) =>
      node?.phase === 'running' && node.raft.membership.voters.includes(id) ? [node] : [],
    );
    return voters.length === 0 ? undefined : this.#world.random.pick(voters);
  }

  #idleVoter(other?: Machine): ClusterNode | undefined {
    const node = this.#anyVoter();
    return node && node.machine !== other && !this.#commands.has(node) ? node : undefined;
  }

  /** Runs a command in a node's process. A refusal is one of its outcomes. */
  #run(
    text: string,
    node: ClusterNode | undefined,
    command: (node: ClusterNode) => Promise<void>,
  ): void {
    if (node === undefined) return;
    const world = this.#world;
    const { scheduler, invariants, trace } = world;
    trace?.(`on ${node.machine.id}: ${text}`);
    this.#commands.add(node);
    invariants.commandCount = this.#commands.size;
    const run = async (): Promise<void> => {
      try {
        await command(node);
      } catch (error) {
        if (!(error instanceof CodedError) || error.code === 'internal')
          world.fail(`${text}: ${String(error)}`);
        trace?.(`on ${node.machine.id}: ${text}: ${String(error)}`);
      }
      this.#commands.delete(node);
    };
    scheduler.after(node.process, 0, () => void run());
  }
}
