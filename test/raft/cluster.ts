// A deterministic in-memory cluster. Tests drive every tick, delivery, partition and crash.
import { invariant } from '#base/invariant.ts';
import type { Message } from '#raft/message.ts';
import type { RaftOptions } from '#raft/raft-state.ts';
import type { Alarm, ReadState, Ready, SnapshotRequest } from '#raft/ready.ts';
import { type Entry, logIndex, type NodeId, nodeId, term } from '#raft/types.ts';
import { jsonCodec, membershipOf } from './membership-codec.ts';
import {
  createMemoryDisk,
  type DiskContents,
  emptyContents,
  type MemoryDisk,
} from './memory-disk.ts';
import { createRandom } from './random.ts';
import { createTestNode, type Database, emptyDatabase, type TestNode } from './test-node.ts';

/** A node and its recorded output. */
export interface Member {
  readonly id: NodeId;
  node: TestNode;
  readonly disk: MemoryDisk;
  /** Whether writes are durable immediately. Otherwise the test calls syncNext. */
  autoSync: boolean;
  readonly readStates: ReadState[];
  readonly alarms: Alarm[];
  readonly snapshotRequests: SnapshotRequest[];
}

/** The cluster; names are 'a', 'b', ... */
export interface Cluster {
  readonly wire: Message[];
  member(name: string): Member;
  readonly members: readonly Member[];
  /** Adds a node whose disk is empty or has `contents`. */
  add(name: string, contents?: DiskContents, database?: Database): Member;
  /** Processes a node's Readys, syncing if `autoSync` is set. */
  settle(name: string): void;
  tick(name: string, times?: number): void;
  /** Delivers the oldest matching message. Returns false if there is none. */
  deliverOne(matches?: (message: Message) => boolean): boolean;
  /** Delivers messages until none are in flight. */
  deliverAll(): void;
  /** Cuts a link in one direction. */
  cut(from: string, to: string): void;
  heal(): void;
  isolate(name: string): void;
  /** Restarts a node, discarding unsynced writes. */
  restart(name: string, survivingBatches?: number): void;
  /** Syncs the node's oldest pending write. */
  sync(name: string): void;
  /** Campaigns and delivers until the node is the leader. */
  elect(name: string): void;
  /** Delivers the requested snapshot to the follower. */
  sendSnapshot(request: SnapshotRequest): void;
}

/** The disk of the bootstrap node: entry 1 holds the initial configuration. */
export const bootstrapContents = (
  voters: readonly string[],
  learners: readonly string[] = [],
): DiskContents => {
  const membership = membershipOf(voters, learners);
  const data = jsonCodec.encode({ membership, context: new Uint8Array(0) });
  const entry: Entry = { index: logIndex(1), term: term(1), kind: 'configuration', data };
  const hardState = { term: term(1), votedFor: undefined, commitIndex: logIndex(0) };
  return { ...emptyContents(), hardState, entries: [entry] };
};

/** Callbacks for cluster events. */
export interface ClusterObserver {
  onReady?(id: NodeId, ready: Ready): void;
  onDeliver?(message: Message): void;
}

/** A cluster without nodes. */
export const createCluster = (
  options: Partial<RaftOptions> = {},
  observer: ClusterObserver = {},
): Cluster => {
  const random = createRandom(1);
  const members = new Map<string, Member>();
  const wire: Message[] = [];
  const cutLinks = new Set<string>();

  const member = (name: string): Member => {
    const found = members.get(name);
    invariant(found !== undefined, `the cluster has a node ${name}`);
    return found;
  };

  const start = (id: NodeId, disk: MemoryDisk, database: Database): TestNode =>
    createTestNode({
      id,
      disk,
      database,
      options,
      random: random.below,
      hooks: {
        send: (message) => {
          if (!cutLinks.has(`${message.from}>${message.to}`)) wire.push(message);
        },
        onReady: (ready) => observer.onReady?.(id, ready),
        onReadState: (readState) => member(id).readStates.push(readState),
        onSnapshotRequest: (request) => member(id).snapshotRequests.push(request),
        onAlarm: (alarm) => member(id).alarms.push(alarm),
      },
    });

  const settle = (name: string): void => {
    const { node, autoSync } = member(name);
    node.turn();
    while (autoSync && node.syncNext()) node.turn();
  };

  const deliverOne: Cluster['deliverOne'] = (matches = () => true) => {
    const position = wire.findIndex((message) => matches(message));
    const [message] = position < 0 ? [] : wire.splice(position, 1);
    if (message === undefined) return false;
    const target = members.get(message.to);
    if (target !== undefined && !cutLinks.has(`${message.from}>${message.to}`)) {
      observer.onDeliver?.(message);
      target.node.raft.step(message);
      settle(message.to);
    }
    return true;
  };

  const deliverAll = (): void => {
    for (let count = 0; deliverOne(); count += 1) {
      invariant(count < 100_000, 'message delivery terminates');
    }
  };

  const tick: Cluster['tick'] = (name, times = 1) => {
    for (let count = 0; count < times; count += 1) {
      member(name).node.raft.tick();
      settle(name);
    }
  };

  return {
    wire,
    member,
    get members() {
      return [...members.values()];
    },
    add(name, contents = emptyContents(), database = emptyDatabase) {
      const id = nodeId(name);
      const output = { readStates: [], alarms: [], snapshotRequests: [] };
      const disk = createMemoryDisk(contents);
      const node = start(id, disk, database);
      const added: Member = { id, node, disk, autoSync: true, ...output };
      members.set(name, added);
      settle(name);
      return added;
    },
    settle,
    tick,
    deliverOne,
    deliverAll,
    cut(from, to) {
      cutLinks.add(`${from}>${to}`);
    },
    heal() {
      cutLinks.clear();
    },
    isolate(name) {
      for (const other of members.keys()) {
        cutLinks.add(`${name}>${other}`);
        cutLinks.add(`${other}>${name}`);
      }
    },
    restart(name, survivingBatches = 0) {
      const found = member(name);
      found.disk.crash(survivingBatches);
      found.node = start(found.id, found.disk, found.node.database);
      settle(name);
    },
    sync(name) {
      member(name).node.syncNext();
      settle(name);
    },
    elect(name) {
      member(name).node.raft.campaign();
      settle(name);
      deliverAll();
      invariant(member(name).node.raft.softState.role === 'leader', `${name} is the leader`);
    },
    sendSnapshot({ to, message }) {
      const database = member(message.from).node.takeSnapshot();
      const { appliedIndex: index, membership } = database;
      invariant(index === message.index, 'the snapshot has the requested index');
      member(to).node.receiveSnapshot(database);
      member(to).node.raft.step({ ...message, membership });
      settle(to);
      member(message.from).node.raft.reportSnapshot(nodeId(to), true);
      settle(message.from);
    },
  };
};

/** Creates a cluster of voters, led by the first. */
export const createClusterWithLeader = (
  names: readonly string[],
  options: Partial<RaftOptions> = {},
  learners: readonly string[] = [],
): Cluster => {
  const cluster = createCluster(options);
  const [first = 'a', ...rest] = names;
  for (const name of [...rest, ...learners]) cluster.add(name);
  cluster.add(first, bootstrapContents(names, learners));
  cluster.elect(first);
  return cluster;
};

/** The texts of the commands that a node applied. */
export const appliedBy = (member: Member): readonly string[] =>
  member.node.database.applied
    .filter((entry) => entry.kind === 'command')
    .map((entry) => new TextDecoder().decode(entry.data));

/** A command's bytes. */
export const command = (text: string): Uint8Array => new TextEncoder().encode(text);
