// A machine of the simulated cluster: what outlasts its node's process, and how that process ends.
import { X509Certificate } from 'node:crypto';
import { nodeNameFrom } from '#base/identity/names.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { Introduction } from '#cluster/bootstrap/introduction.ts';
import type { Contact } from '#cluster/bootstrap/introduction-exchange.ts';
import { type NodeConfig, parseConfig } from '#config/config.ts';
import { newIdentity } from '#config/data-directory/identity-file.ts';
import { writeIdentity } from '#config/data-directory/node-files.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import type { PeerIdentity } from '#replication/transport/transport.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { cluster, materialOf } from '#test/replication/transport/nodes.ts';
import type { ModelTransport } from './model-transport.ts';
import { type ClusterNode, runNode } from './node.ts';
import { createProcess, type Process } from './scheduler.ts';
import { Volume } from './volume.ts';
import type { World } from './world.ts';

const paths = [
  'node.data',
  'http.certificate',
  'http.key',
  'peer.certificate',
  'peer.key',
  'peer.ca',
  'auth.file',
];
const defaults = parseConfig({
  flags: new Map([['node.name', 'n'], ...paths.map((key) => [key, '/data'] as const)]),
  environment: {},
  file: undefined,
});

/** Keys are slow to make, so all runs share them. No decision depends on a key's value. */
const keys: { readonly material: PeerMaterial; readonly keyPin: string }[] = [];

const keyAt = (position: number) => {
  if (keys[position] === undefined) {
    const material = materialOf('n');
    keys[position] = { material, keyPin: keyPinOf(new X509Certificate(material.certificate)) };
  }
  return keys[position];
};

const configOf = ({ initialCount, reapMs, random }: World, name: string): NodeConfig => ({
  ...defaults,
  node: { ...defaults.node, avoidLeadership: random.chance(0.15) },
  http: { ...defaults.http, advertise: { host: name, port: 4001 } },
  peer: { ...defaults.peer, advertise: { host: name, port: 4002 } },
  cluster: {
    ...defaults.cluster,
    bootstrapExpect: initialCount,
    reap: { voter: reapMs, readReplica: reapMs },
  },
  raft: { ...defaults.raft, segmentBytes: 100 },
});

/** What listens at the peer address. During the bootstrap there is no transport yet. */
interface PeerPort {
  readonly respond: (contact: Contact) => Introduction;
  readonly transport?: ModelTransport;
}

export class Machine {
  readonly id: NodeId;
  readonly config: NodeConfig;
  readonly material: PeerMaterial;
  readonly member: MemberRecord & Pick<PeerIdentity, 'name' | 'storeId'>;
  readonly volume = new Volume();
  readonly effects: NodeEffects;
  process: Process | undefined;
  /** Set once the process has opened its log and its peer port. */
  node: ClusterNode | undefined;
  port: PeerPort | undefined;
  isPowered = true;
  /** Its files are gone, so it never starts again. Its process may still run. */
  isLost = false;
  /** The writer applies no entry. */
  hasHungWriter = false;
  /** What the operator has asked for. */
  isReadReplica = false;
  /** The committed configuration that first lists it, and the first that lets it vote. */
  admittedIndex = Infinity;
  voterIndex = Infinity;
  /** It has joined with a token, and so does not bootstrap. */
  hasJoined = false;
  hasStarted = false;
  readonly #world: World;

  /** @param number differs for each machine of a run */
  constructor(world: World, name: string, number: number) {
    const { scheduler, random } = world;
    const { material, keyPin } = keyAt(number);
    const nowMs = (): number => scheduler.nowMs;
    this.#world = world;
    this.id = nodeId(name);
    this.config = configOf(world, name);
    this.material = material;
    this.effects = {
      files: this.volume,
      clock: { monotonicMs: nowMs, cpuMs: nowMs, wallMs: () => Date.UTC(2027, 0) + nowMs() },
      random: {
        below: random.below,
        bytes: (length) => Uint8Array.from({ length }, () => random.below(256)),
      },
    };
    const identity = newIdentity(nodeNameFrom(name), cluster, this.effects.random);
    this.volume.createDirectory(this.config.node.data);
    writeIdentity(this.config.node.data, identity, this.effects);
    const addresses = { peerAddress: `${name}:4002`, apiUrl: `https://${name}:4001` };
    world.disks.set(name, this.volume);
    this.member = { name: identity.name, storeId: identity.store, keyPin, ...addresses };
  }

  /** Starts the node, unless it runs. */
  start(): void {
    if (this.process !== undefined || this.isLost) return;
    const world = this.#world;
    const process = createProcess();
    world.trace?.(`${this.id} starts`);
    this.process = process;
    this.hasStarted = true;
    this.isPowered = true;
    world.scheduler.after(process, world.random.below(world.startMsMax), () => {
      runNode(world, this, process).catch((error: Error) => world.fail(`${error.stack}`));
    });
  }

  /** Ends the process. Its peers notice that at once. */
  kill(): void {
    void this.port?.transport?.close();
    this.#end();
  }

  /** Its peers notice nothing but silence. The database loses what it has not synced. */
  cutPower(): void {
    this.#end();
    this.isPowered = false;
    this.volume.database = this.volume.checkpoint;
  }

  #end(): void {
    const { log } = this.volume;
    if (this.process !== undefined) this.process.isAlive = false;
    this.process = undefined;
    this.node = undefined;
    this.port = undefined;
    log.crash(this.#world.random.below(log.unsynced.length + 1));
  }
}
