// What the manual promises about a cluster, checked against the true condition of its machines.
// ../checks.ts adds the safety of Raft, by which no acknowledged write is lost.

import { isDeepStrictEqual } from 'node:util';
import type { CommittedConfiguration } from '#config/data-directory/configuration-file.ts';
import { configurationCodec } from '#protocol/configuration-codec.ts';
import type { Membership } from '#raft/membership.ts';
import { quorumVote } from '#raft/quorum.ts';
import type { NodeId } from '#raft/types.ts';
import { type ConfigurationStore, recordIn } from '#replication/configuration-store.ts';
import { peerIdleTimeoutMs } from '#replication/transport/limits.ts';
import { lastIndexOf } from '#test/raft/memory-disk.ts';
import { conditionOf, findFitQuorum, isFlawless, membersOf } from './conditions.ts';
import type { Machine } from './machine.ts';
import type { Statement } from './model-database.ts';
import type { ClusterNode } from './node.ts';
import { criticalBytes, lowBytes } from './volume.ts';
import type { World } from './world.ts';

/** With a fit and connected quorum, writes resume within this time. */
export const resumeMsMax = 15_000;
/** A follower polls its disk, ranks itself and reports, and the leader polls: a second for each. */
const noticeMsMax = 4000;
/** By then the nodes have reconnected, and the ranking has acted on all that has happened. */
const settleMs = 8000;
/** A learner within this many entries of the leader has caught up. */
const lagMax = 256;

export const sampleIntervalMs = 250;

/** When each was last observed. */
interface History {
  /** It had space, or could not have reported the lack to every other node. */
  mayHaveSpaceMs: number;
  /** It lacked space, or could not have reported that this is over. */
  mayLackSpaceMs: number;
  /** It stored entries, or the reason why it does not was new. */
  appendingMs: number;
  reason: string;
}

export class Invariants {
  /** When the operator last acted, or the condition of a member or the configuration changed. */
  disturbedMs = 0;
  /** The operator's commands that have not ended. */
  commandCount = 0;
  actionCount = 0;
  readonly acknowledgedMs: Record<Statement, number> = { insert: 0, delete: 0 };
  readonly #worldOf: () => World;
  readonly #histories = new Map<Machine, History>();
  /** The disturbance after which no quorum was fit. */
  readonly #excused: Record<Statement, number> = { insert: -1, delete: -1 };
  #conditions = '';
  #electedMs = 0;
  #creator: Machine | undefined;

  constructor(worldOf: () => World) {
    this.#worldOf = worldOf;
  }

  get calmMs(): number {
    return this.#nowMs - this.disturbedMs;
  }

  /** Whether the cluster is flawless, and has had the time to notice. */
  get isSettled(): boolean {
    return this.commandCount === 0 && this.calmMs >= settleMs && isFlawless(this.#worldOf());
  }

  /** Whether writes have filled a disk since the last action, or another fault lasts. */
  get hasLowDisk(): boolean {
    return / (low|full)/.test(this.#conditions);
  }

  /** A fault has begun or ended, or the operator has given a command. */
  onAction(): void {
    this.actionCount += 1;
    this.disturbedMs = this.#nowMs;
  }

  /** Call it every `sampleIntervalMs`. */
  sample(): void {
    const world = this.#worldOf();
    for (const machine of world.machines.values()) this.#updateHistory(machine);
    const conditions = membersOf(world)
      .map((machine) => `${machine.id} ${conditionOf(world, machine)}`)
      .join(', ');
    if (conditions !== this.#conditions) {
      world.trace?.(`now ${conditions}`);
      this.#conditions = conditions;
      this.disturbedMs = this.#nowMs;
    }
    this.#checkProgress('insert');
    this.#checkProgress('delete');
  }

  onCreated(machine: Machine): void {
    if (this.#creator !== undefined) this.#worldOf().fail(`${machine.id} creates a second cluster`);
    this.#creator = machine;
  }

  onAcknowledged(statement: Statement): void {
    this.#worldOf().counts[`${statement}s`] += 1;
    this.acknowledgedMs[statement] = this.#nowMs;
    this.acknowledgedMs.delete = this.#nowMs;
  }

  /** Growth must stop before it fills a quorum of disks, on which even DELETE would fail. */
  onInsertAccepted(node: ClusterNode): void {
    const world = this.#worldOf();
    const { machine, raft } = node;
    const mayHaveSpace = (name: NodeId): boolean => this.#wasRecently(name, 'mayHaveSpaceMs');
    if (!mayHaveSpace(machine.id)) world.fail(`${machine.id} grows on a low disk`);
    if (this.#isInformed(node) && quorumVote(raft.membership, mayHaveSpace) !== 'won')
      world.fail(`${machine.id} fills the disks of its quorum`);
  }

  /** A leader refuses an INSERT for lack of space, and would take a DELETE. */
  onInsertRefused(node: ClusterNode): void {
    const world = this.#worldOf();
    const { machine, raft, disk } = node;
    if (!disk.isLow) world.counts.refusedForOthers += 1;
    const hasSpace = (name: NodeId): boolean => !this.#wasRecently(name, 'mayLackSpaceMs');
    if (!this.#isInformed(node) || !hasSpace(machine.id)) return;
    if (quorumVote(raft.membership, hasSpace) === 'won')
      world.fail(`${machine.id} refuses an INSERT, although a quorum has space`);
  }

  /** Checks a node from its start on. */
  watch(node: ClusterNode, configurations: ConfigurationStore): void {
    const world = this.#worldOf();
    const { machine, raft, driver, members } = node;
    const checked = { id: machine.id, raft, disk: machine.volume.log };
    world.checks.onStart(checked);
    this.#updateHistory(machine);
    node.process.afterEvent = () => world.checks.afterTurn(checked);
    driver.addAnnotator((message) => {
      world.checks.onSend(checked, message);
      return message;
    });
    let { membership, softState } = raft;
    members.on('change', () => {
      if (raft.softState.role === 'leader') this.#checkChange(node, membership);
      membership = raft.membership;
    });
    driver.on('role', () => {
      if (softState.role === 'leader') this.#checkResignation(node);
      softState = raft.softState;
      if (softState.role === 'leader') this.#electedMs = this.#nowMs;
    });
    driver.on('commit', () => this.#noteCommitted(configurations.current));
  }

  /** Whether a leader has had the time to learn the condition of the others. */
  #isInformed({ process, raft }: ClusterNode): boolean {
    // A new configuration takes effect before its commit sets `disturbedMs`.
    if (!isDeepStrictEqual(raft.membership, this.#worldOf().committed?.membership)) return false;
    const sinceMs = Math.max(this.disturbedMs, this.#electedMs, process.pausedUntilMs);
    return this.#nowMs - sinceMs >= noticeMsMax;
  }

  #noteCommitted({ index, data }: CommittedConfiguration): void {
    const world = this.#worldOf();
    if (index <= (world.committed?.index ?? 0)) return;
    const record = recordIn(data);
    world.committed = { index, record, membership: configurationCodec.decode(data).membership };
    this.disturbedMs = this.#nowMs;
    for (const machine of membersOf(world)) {
      machine.admittedIndex = Math.min(machine.admittedIndex, index);
      if (
        record.members.some(({ name, readReplica }) => name === machine.member.name && !readReplica)
      )
        machine.voterIndex = Math.min(machine.voterIndex, index);
    }
  }

  #checkProgress(statement: Statement): void {
    const world = this.#worldOf();
    const pauseMs = Math.min(this.calmMs, this.#nowMs - this.acknowledgedMs[statement]);
    if (pauseMs <= resumeMsMax || this.#excused[statement] === this.disturbedMs) return;
    const quorum = findFitQuorum(world, statement)?.map(({ id }) => id);
    if (quorum !== undefined)
      world.fail(
        `no ${statement.toUpperCase()} succeeds, although ${quorum.join(' ')} are a fit quorum`,
      );
    this.#excused[statement] = this.disturbedMs;
    if (statement === 'delete') world.counts.outages += 1;
  }

  /** A leader has appended a configuration. */
  #checkChange({ machine: leader, raft, process }: ClusterNode, before: Membership): void {
    const world = this.#worldOf();
    const { voters } = raft.membership;
    if (before.voters.length === 0 || voters.join() === before.voters.join()) return;
    const mayAppend = (name: NodeId): boolean =>
      name === leader.id || this.#wasRecently(name, 'appendingMs', peerIdleTimeoutMs + noticeMsMax);
    const hasPaused = this.#nowMs - process.pausedUntilMs < noticeMsMax;
    if (!hasPaused && quorumVote(raft.membership, mayAppend) !== 'won')
      world.fail(
        `${leader.id} changes the voters to ${voters.join(' ')}, of which no quorum stores entries`,
      );
    for (const name of voters.filter((voter) => !before.voters.includes(voter))) {
      world.counts.promotions += 1;
      const machine = world.machines.get(name);
      // Its machine has just been taken away.
      if (machine === undefined) continue;
      if (machine.isReadReplica) world.fail(`${leader.id} promotes the read replica ${name}`);
      const lastIndex = lastIndexOf(machine.volume.log.durable);
      if (lastIndex < Math.max(1, raft.commitIndex - lagMax))
        world.fail(
          `${leader.id} promotes ${name}, which has ${lastIndex} of ${raft.commitIndex} entries`,
        );
    }
  }

  #checkResignation({ machine }: ClusterNode): void {
    if (this.isSettled && !machine.config.node.avoidLeadership)
      this.#worldOf().fail(`${machine.id} needlessly loses the leadership`);
  }

  #updateHistory(machine: Machine): History {
    const world = this.#worldOf();
    const nowMs = this.#nowMs;
    const history = this.#histories.get(machine) ?? {
      mayHaveSpaceMs: nowMs,
      mayLackSpaceMs: 0,
      appendingMs: 0,
      reason: '',
    };
    this.#histories.set(machine, history);
    const condition = conditionOf(world, machine);
    const { freeBytes, reusableBytes, isHung, log } = machine.volume;
    const softState = machine.node?.raft.softState;
    const isHeard =
      softState?.leader !== undefined &&
      // It replies to no heartbeat before it has stored the term.
      softState.term === log.durable.hardState.term &&
      condition !== 'paused' &&
      [...world.machines.values()].every((other) => world.network.isOpen(machine, other));
    if (!isHeard || freeBytes + reusableBytes >= lowBytes) history.mayHaveSpaceMs = nowMs;
    if (condition !== 'down' && freeBytes < 1.05 * lowBytes) history.mayLackSpaceMs = nowMs;
    const reasons = [condition === 'down', isHung, machine.isLost, freeBytes < criticalBytes];
    const isNew = reasons.join() !== history.reason || condition === 'paused';
    if (isNew || !reasons.includes(true)) history.appendingMs = nowMs;
    history.reason = reasons.join();
    return history;
  }

  #wasRecently(
    name: NodeId,
    observation: Exclude<keyof History, 'reason'>,
    withinMs = noticeMsMax,
  ): boolean {
    const machine = this.#worldOf().machines.get(name);
    if (machine === undefined) return observation !== 'mayLackSpaceMs';
    return this.#nowMs - this.#updateHistory(machine)[observation] <= withinMs;
  }

  get #nowMs(): number {
    return this.#worldOf().scheduler.nowMs;
  }
}
