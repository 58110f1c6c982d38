// Nodes with two engines, which are upgraded as they restart. The real BlockedApply gets a node
// past an entry that it cannot reproduce. The operator steps in only if no voter has applied it.
// A leader knows only the engines of the nodes that it can reach, so some entries lack a digest.
//
// In some runs, a restart may also bring or remove a second SQLite, to which the leader switches.

import { BlockedApply } from '#cluster/consistency/blocked-apply.ts';
import { awaitedMembers } from '#cluster/membership/sqlite-switch.ts';
import { membersOf } from '#raft/configuration.ts';
import type { NodeId } from '#raft/types.ts';
import { ownWriteOf } from '#server/maintenance.ts';
import { leadersOf } from '#test/sim/disk-faults.ts';
import { type Incarnation, isIntact, type SimNode } from '#test/sim/sim-node.ts';
import type { World } from '#test/sim/world.ts';
import { encode } from './model-database.ts';
import type { Installation, ModelWriter } from './model-writer.ts';

/** The simulated timeouts are this much shorter than the real ones. */
const timeScale = 50;
const tickMs = 1000 / timeScale;

const ignoredAlarms = { raise: (): void => undefined, clear: (): void => undefined };

export class MixedEngines {
  readonly #worldOf: () => World;
  readonly #writers: ReadonlyMap<Incarnation, ModelWriter>;
  readonly #installations = new Map<NodeId, Installation>();
  #olderChance: number | undefined;
  #hasTwoSqlites: boolean | undefined;
  #switches = 0;

  constructor(worldOf: () => World, writers: ReadonlyMap<Incarnation, ModelWriter>) {
    this.#worldOf = worldOf;
    this.#writers = writers;
  }

  /** The cluster has not recovered while this is true. */
  get isMemberBlocked(): boolean {
    const raft = leadersOf(this.#worldOf())[0]?.incarnation?.node.raft;
    const members = raft === undefined ? [] : membersOf(raft.membership);
    return members.some((id) => this.#writerOf(id)?.blocked !== undefined);
  }

  /** Called at each start of a node, which may be an upgrade. */
  install({ id }: SimNode): Installation {
    const { random, hasSlowFaults } = this.#worldOf();
    // The check of availability needs a quorum that can apply every entry.
    this.#olderChance ??= hasSlowFaults ? 0 : random.pick([0, 0.6]);
    this.#hasTwoSqlites ??= this.#olderChance > 0 && random.chance(0.5);
    const engine = random.chance(this.#olderChance) ? 'older' : 'newer';
    const installation = this.#installations.get(id) ?? {
      engine,
      appliedIndex: 0,
      hasSecondSqlite: false,
      seesOtherEngine: () => this.#seesOtherEngine(id),
    };
    if (engine === 'newer') installation.engine = engine;
    if (this.#hasTwoSqlites) installation.hasSecondSqlite = random.chance(0.75);
    this.#installations.set(id, installation);
    return installation;
  }

  /** Runs the node's BlockedApply until the node stops. */
  watch({ id }: SimNode, { node }: Incarnation, writer: ModelWriter): void {
    const world = this.#worldOf();
    if (this.#olderChance === 0) return;
    const { raft } = node;
    const appliedIndexOf = (name: NodeId): number =>
      world.isConnected(name, id) ? (this.#writerOf(name)?.appliedIndex ?? 0) : 0;
    const blockedApply = new BlockedApply({
      raft,
      alarms: ignoredAlarms,
      monotonicMs: () => world.queue.now * timeScale,
      requestSnapshot: (leader) => {
        const index = appliedIndexOf(leader);
        writer.later(5 + world.random.below(60), () => {
          const isWanted = index >= (writer.blocked?.index ?? Number.POSITIVE_INFINITY);
          if (!isWanted || index > node.database.appliedIndex) return;
          world.counts.snapshotsPastBlocks += 1;
          writer.installSnapshot(index);
        });
      },
    });
    const tick = (): void => {
      writer.later(tickMs, tick);
      blockedApply.tick(writer.blocked);
      this.#maybeUpgrade(id, writer);
      if (raft.softState.role !== 'leader') return;
      // As the ranking does, which has runs of its own.
      const index = writer.blocked?.index ?? Number.POSITIVE_INFINITY;
      const successors = raft.membership.voters.filter((name) => appliedIndexOf(name) >= index);
      if (successors.length > 0) raft.transferLeadership(world.random.pick(successors));
      this.#maybeSwitchSqlite(id, membersOf(raft.membership), writer);
      this.#maybeRestoreEngine(id, raft.membership.voters);
    };
    writer.later(tickMs, tick);
  }

  /** The running nodes that `id` can reach, including itself. */
  #reachableFrom(id: NodeId): readonly (readonly [NodeId, Installation])[] {
    const world = this.#worldOf();
    return [...this.#installations].filter(
      ([name]) =>
        this.#writerOf(name) !== undefined && (name === id || world.isConnected(name, id)),
    );
  }

  #seesOtherEngine(id: NodeId): boolean {
    const own = this.#installations.get(id)?.engine;
    return this.#reachableFrom(id).some(([, { engine }]) => engine !== own);
  }

  /** Proposes again until the entry is applied, so that logs get several switches. */
  #maybeSwitchSqlite(leader: NodeId, members: readonly NodeId[], writer: ModelWriter): void {
    if (writer.isSwitched || this.#installations.get(leader)?.hasSecondSqlite !== true) return;
    const world = this.#worldOf();
    const reachable = new Map<string, Installation>(this.#reachableFrom(leader));
    const awaited = awaitedMembers({
      newest: 'second',
      otherMembers: () => members.filter((name) => name !== leader),
      versionsOf: (name) => (reachable.get(name)?.hasSecondSqlite === true ? ['second'] : []),
    });
    if (awaited.length > 0 || world.random.chance(0.7)) return;
    const id = `switch ${++this.#switches}`;
    const command = encode({ id, user: '', idempotencyKey: id, statements: ['switch-sqlite'] });
    const request = { ...ownWriteOf(command), limit: { ms: 15, name: 'the simulated limit' } };
    writer.sequencer.submit({ ...request, kind: 'write', requestId: id }, () => undefined);
    // A member may go back to the previous release before it gets the entry.
    const member = world.random.pick(members);
    const [installation, memberWriter] = [reachable.get(member), this.#writerOf(member)];
    if (member === leader || installation === undefined || memberWriter?.isSwitched !== false)
      return;
    installation.hasSecondSqlite = false;
    memberWriter.later(0, () => memberWriter.crash());
  }

  /** The operator follows the advice of the alarm. */
  #maybeUpgrade(id: NodeId, writer: ModelWriter): void {
    const installation = this.#installations.get(id);
    if (writer.blocked === undefined || writer.blocked.engine !== undefined || !installation)
      return;
    if (this.#worldOf().random.chance(0.8)) return;
    installation.hasSecondSqlite = true;
    writer.crash();
  }

  /** The way out that docs/guides/recovery.md describes. */
  #maybeRestoreEngine(leader: NodeId, voters: readonly NodeId[]): void {
    const writer = this.#writerOf(leader);
    const installation = this.#installations.get(leader);
    if (writer?.blocked?.engine === undefined || installation === undefined) return;
    const { index, engine } = writer.blocked;
    if (voters.some((id) => (this.#writerOf(id)?.appliedIndex ?? 0) >= index)) return;
    this.#worldOf().counts.enginesRestored += 1;
    installation.engine = engine;
    writer.crash();
  }

  /** Undefined unless the node runs on its own disk, or leads despite a rolled-back one. */
  #writerOf(id: NodeId): ModelWriter | undefined {
    const node = this.#worldOf().nodeOf(id);
    if (node?.incarnation === undefined) return undefined;
    const isLeader = node.incarnation.node.raft.softState.role === 'leader';
    return isIntact(node) || isLeader ? this.#writers.get(node.incarnation) : undefined;
  }
}
