// Upgrades the simulated cluster from data format 2 to 3, with the real ConfigurationStore. Nodes
// change their release at a restart, and may go back until they have switched. The database of a
// switched node reports no configuration. Whatever a node holds must be what the log has committed.

import { dataFormat } from '#base/version.ts';
import type {
  CommittedConfiguration,
  ConfigurationStorage,
} from '#config/data-directory/configuration-file.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { configurationCodec } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import { emptyMembership, isJoint, membersOf } from '#raft/configuration.ts';
import type { Ready } from '#raft/ready.ts';
import type { Entry } from '#raft/types.ts';
import {
  ConfigurationStore,
  type DatabaseConfiguration,
  encodeReported,
  recordIn,
  withFirstSnapshot,
} from '#replication/configuration-store.ts';
import { planRaftStart, type StartPlan } from '#replication/raft-start.ts';
import type { Database } from '#test/raft/test-node.ts';
import { leadersOf } from './disk-faults.ts';
import { noFaults } from './fault-profile.ts';
import { crash, maybeCrash, runOnNode, type SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/** What a node has on its disk, and in its process. */
interface NodeFormat {
  release: 'old' | 'new';
  /** The content of the configuration file. It counts once identity.json is switched. */
  file: readonly CommittedConfiguration[];
  isSwitched: boolean;
  /** Undefined on the old release. */
  store: ConfigurationStore | undefined;
  /** The configurations of the snapshots that it has received, by index. */
  readonly offered: Map<number, CommittedConfiguration>;
}

/** The metadata of a snapshot. Undefined if the sender no longer knows its configuration. */
type Offer = (CommittedConfiguration & { readonly isSwitched: boolean }) | undefined;

/** What a database of format 2 holds after these entries. */
const reportOf = (applied: readonly Entry[]): DatabaseConfiguration => {
  const all = applied
    .filter(({ kind }) => kind === 'configuration')
    .map(({ data }) => configurationCodec.decode(data));
  const context = all.findLast(({ context }) => context.length > 0)?.context ?? [];
  return {
    appliedIndex: applied.length,
    appliedTerm: applied.at(-1)?.term ?? 0,
    membership: all.at(-1)?.membership ?? emptyMembership,
    clusterRecord: Buffer.from(context).toString('base64'),
  };
};

export class DataFormats {
  readonly #world: () => World;
  readonly #nodes = new Map<SimNode, NodeFormat>();
  /** The committed entries that a node has applied. */
  #committed: readonly Entry[] = [];
  /** Configurations that nodes hold, and that no node has applied yet. */
  #unchecked: (CommittedConfiguration & { readonly node: string })[] = [];
  /** The encoded configurations that the committed entries amount to, by index. */
  readonly #expected = new Map<number, Uint8Array>();
  #changes = 0;

  constructor(world: () => World) {
    this.#world = world;
  }

  /** Gives the creator of the cluster the files that go with its first snapshot. */
  beginWithSnapshot(): void {
    for (const sim of this.#world().nodes) {
      const first = sim.snapshots.get(1)?.applied[0];
      if (first === undefined) continue;
      const stored = { release: 'new', file: withFirstSnapshot(first), isSwitched: true } as const;
      this.#nodes.set(sim, { ...this.#of(sim), ...stored });
    }
  }

  /** Changes users and releases for as long as there are faults. */
  startOperator(): void {
    const world = this.#world();
    world.queue.schedule(world.random.below(60), () => {
      if (world.profile === noFaults) return;
      if (world.random.chance(0.3)) this.#changeRelease(world.random.pick(world.nodes));
      else for (const sim of leadersOf(world)) this.#changeRecord(sim);
      this.startOperator();
    });
  }

  /** Undefined on the old release. */
  planStart(sim: SimNode): StartPlan | undefined {
    const node = this.#of(sim);
    node.store = undefined;
    if (node.release === 'old') return undefined;
    const { recovered } = sim.disk;
    const report = reportOf(sim.checkpoint.applied);
    const erased = { ...report, membership: emptyMembership, clusterRecord: '' };
    const database = node.isSwitched ? erased : report;
    const store = new ConfigurationStore(this.#storageOf(sim), recovered, database);
    const { membership } = configurationCodec.decode(store.current.data);
    const plan = planRaftStart(recovered, { ...database, membership }, store.current.index);
    store.appended(plan.start.configurationEntries);
    store.committedTo(plan.start.hardState.commitIndex);
    node.store = store;
    this.#check(sim, store, plan.start.hardState.commitIndex);
    return plan;
  }

  /** Does what the listeners of the Raft driver do. */
  onReady(sim: SimNode, { snapshot, entries, commitIndex }: Ready): void {
    const { store, offered } = this.#of(sim);
    if (store === undefined) return;
    const configuration = snapshot && offered.get(snapshot.index);
    if (configuration !== undefined) store.restart(configuration);
    store.appended(entries);
    store.committedTo(commitIndex);
    if (commitIndex >= store.current.index) this.#check(sim, store, commitIndex);
  }

  /** Whether the log may be compacted. */
  mayCompact(sim: SimNode): boolean {
    return this.#of(sim).store?.flush() !== false;
  }

  offerOf(sim: SimNode, { applied }: Database): Offer {
    const { store } = this.#of(sim);
    const report = reportOf(applied);
    const isSwitched = store?.isSwitched === true;
    const data = isSwitched ? store.at(report.appliedIndex) : encodeReported(report);
    return data && { index: report.appliedIndex, term: report.appliedTerm, data, isSwitched };
  }

  /** If a snapshot fails because one end runs the old release, the operator upgrades that end. */
  accepts(sender: SimNode, target: SimNode, offer: Offer): boolean {
    const node = this.#of(target);
    if (offer === undefined) return false;
    if (node.isSwitched && this.#of(sender).release === 'old') this.#restartWith(sender, 'new');
    if (!offer.isSwitched) return !node.isSwitched;
    if (node.release === 'new') return true;
    this.#restartWith(target, 'new');
    return false;
  }

  /** Returns whether Raft gets the snapshot. */
  receive(target: SimNode, offer: Offer): boolean {
    const node = this.#of(target);
    const wasSwitched = node.isSwitched;
    if (offer === undefined || (wasSwitched && !offer.isSwitched)) return false;
    if (offer.isSwitched && node.store?.prepareSnapshot(offer) !== true) return false;
    if (node.isSwitched && !wasSwitched) this.#world().counts.formatsSwitchedBySnapshot += 1;
    node.offered.set(offer.index, offer);
    return true;
  }

  onEmptyDisk(sim: SimNode): void {
    this.#nodes.delete(sim);
    this.#of(sim).release = 'new';
  }

  #of(sim: SimNode): NodeFormat {
    const node = this.#nodes.get(sim) ?? {
      release: this.#world().random.chance(0.4) ? 'old' : 'new',
      file: [],
      isSwitched: false,
      store: undefined,
      offered: new Map(),
    };
    this.#nodes.set(sim, node);
    return node;
  }

  /** The disk may be full, and the process may crash before, between and after the two files. */
  #storageOf(sim: SimNode): ConfigurationStorage {
    const world = this.#world();
    const node = this.#of(sim);
    const crashPoint = (where: string): void => {
      if (sim.incarnation !== undefined) maybeCrash(world, sim, where);
    };
    return {
      stored: node.isSwitched ? node.file : undefined,
      write: (configurations) => {
        if (world.profile !== noFaults && world.random.chance(0.2)) return false;
        crashPoint('before writing its configuration');
        node.file = configurations;
        crashPoint('before switching its format');
        if (!node.isSwitched) world.counts.formatsSwitched += 1;
        node.isSwitched = true;
        crashPoint('after writing its configuration');
        return true;
      },
    };
  }

  #changeRelease(sim: SimNode): void {
    const world = this.#world();
    const { release, isSwitched } = this.#of(sim);
    if (release === 'old') this.#restartWith(sim, 'new');
    else if (!isSwitched && world.random.chance(0.1)) {
      world.counts.downgrades += 1;
      this.#restartWith(sim, 'old');
    }
  }

  #restartWith(sim: SimNode, release: NodeFormat['release']): void {
    crash(this.#world(), sim, `it gets the ${release} release`);
    this.#of(sim).release = release;
  }

  /** Changes the users, and switches the format if all members are up and support it. */
  #changeRecord(sim: SimNode): void {
    const world = this.#world();
    runOnNode(world, sim, ({ node: { raft } }) => {
      if (isJoint(raft.membership)) return;
      const isSupported = membersOf(raft.membership).every((id) => {
        const member = world.nodeOf(id);
        return member?.incarnation !== undefined && this.#of(member).release === 'new';
      });
      const { store } = this.#of(sim);
      const hasSwitched = store && recordIn(store.current.data).dataFormat !== undefined;
      this.#changes += 1;
      const record: ClusterRecord = {
        ...noClusterRecord,
        users: `users ${this.#changes}`,
        ...((isSupported || hasSwitched) && { dataFormat }),
      };
      raft.proposeConfiguration([], encodeClusterRecord(record));
    });
  }

  /** Compares what nodes held at committed entries with what those entries amount to. */
  #check(sim: SimNode, { current }: ConfigurationStore, index: number): void {
    const world = this.#world();
    for (const { incarnation } of world.nodes) {
      const applied = incarnation?.node.database.applied ?? [];
      if (applied.length > this.#committed.length) this.#committed = applied;
    }
    const held = [...this.#unchecked, { ...current, index, node: sim.id }];
    this.#unchecked = held.filter((one) => one.index > this.#committed.length);
    for (const { node, index, data } of held) {
      if (index > this.#committed.length) continue;
      if (Buffer.compare(data, this.#expectedAt(index)) === 0) continue;
      world.fail(`${node} has other members or users than the log has at entry ${index}`);
    }
  }

  #expectedAt(index: number): Uint8Array {
    const data =
      this.#expected.get(index) ?? encodeReported(reportOf(this.#committed.slice(0, index)));
    this.#expected.set(index, data);
    return data;
  }
}
