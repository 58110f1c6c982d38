// A TCP proxy for all peer connections of a cluster. It can cut, stall, delay, throttle and reset
// traffic in each direction between two nodes. TLS passes through unchanged.
//
// Linux only: the connecting node is identified through /proc.
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';

/** Whether the connecting process can be identified on this platform. */
export const canIdentifyPeers = process.platform === 'linux';

/** The limit on delayed or stalled bytes, per direction of a connection. */
const waitingBytesMax = 4 << 20;

/** The fault applied to traffic from one node to another. */
interface Rule {
  cut: boolean;
  stalled: boolean;
  /** Each chunk waits up to this long; order within a connection is kept. */
  delayMsMax: number;
  /** A larger chunk stalls its connection. */
  chunkBytesMax: number;
  /** Shared by all connections. */
  bytesPerSecond: number;
  /** When a throttled link has sent all that it has accepted. */
  busyUntilMs: number;
  deliveredBytes: number;
}

const noFault = {
  cut: false,
  stalled: false,
  delayMsMax: 0,
  chunkBytesMax: Infinity,
  bytesPerSecond: Infinity,
  busyUntilMs: 0,
};

/** The connections of a throttled link take turns of this length. */
const turnMs = 20;

interface Chunk {
  readonly bytes: Buffer;
  readonly dueMs: number;
  /** Whether `dueMs` includes its turn on a throttled link. */
  readonly hasTurn?: true;
}

/** One direction of one connection. */
class Pump {
  readonly #source: Socket;
  readonly #target: Socket;
  readonly #rule: Rule;
  readonly #chunks: Chunk[] = [];
  #bytes = 0;
  #sourceClosed = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(source: Socket, target: Socket, rule: Rule) {
    this.#source = source;
    this.#target = target;
    this.#rule = rule;
    source.on('data', (bytes: Buffer) => this.#enqueue(bytes));
    source.on('close', () => {
      this.#sourceClosed = true;
      this.flush();
    });
    target.on('drain', () => this.flush());
  }

  /** Forwards the chunks that are due. A stall also holds back the end of the stream. */
  flush(): void {
    clearTimeout(this.#timer);
    if (this.#rule.stalled) return;
    const now = performance.now();
    for (let chunk = this.#chunks[0]; chunk !== undefined; chunk = this.#chunks[0]) {
      if (this.#target.writableNeedDrain || chunk.bytes.length > this.#rule.chunkBytesMax) return;
      if (chunk.dueMs > now) {
        this.#timer = setTimeout(() => this.flush(), chunk.dueMs - now);
        return;
      }
      this.#chunks.shift();
      if (this.#rule.bytesPerSecond < Infinity && chunk.hasTurn === undefined) {
        this.#chunks.unshift(...this.#takeTurn(chunk, now));
        continue;
      }
      this.#bytes -= chunk.bytes.length;
      this.#rule.deliveredBytes += chunk.bytes.length;
      this.#target.write(chunk.bytes);
    }
    if (this.#sourceClosed) this.#target.destroySoon();
    else this.#source.resume();
  }

  /** Splits a chunk into what the link sends in its next free turn, and the rest. */
  #takeTurn({ bytes, dueMs }: Chunk, now: number): readonly Chunk[] {
    const rule = this.#rule;
    const bytesPerMs = rule.bytesPerSecond / 1000;
    const length = Math.min(bytes.length, Math.ceil(bytesPerMs * turnMs));
    rule.busyUntilMs = Math.max(rule.busyUntilMs, now) + length / bytesPerMs;
    const sent: Chunk = {
      bytes: bytes.subarray(0, length),
      dueMs: rule.busyUntilMs,
      hasTurn: true,
    };
    return length === bytes.length ? [sent] : [sent, { bytes: bytes.subarray(length), dueMs }];
  }

  #enqueue(bytes: Buffer): void {
    const { delayMsMax, bytesPerSecond, chunkBytesMax } = this.#rule;
    const previousDueMs = this.#chunks.at(-1)?.dueMs ?? 0;
    const dueMs = Math.max(previousDueMs, performance.now() + Math.random() * delayMsMax);
    this.#chunks.push({ bytes, dueMs });
    this.#bytes += bytes.length;
    // A narrow link pushes back on the sender, once the kernel's buffers are full.
    const isNarrow = bytesPerSecond < Infinity || chunkBytesMax < Infinity;
    if (isNarrow || this.#bytes > waitingBytesMax) this.#source.pause();
    this.flush();
  }
}

interface Connection {
  readonly from: number;
  readonly to: number;
  readonly sockets: readonly [Socket, Socket];
  readonly pumps: readonly [Pump, Pump];
}

/** Counters for test diagnostics. */
export interface ProxyCounts {
  connections: number;
  refused: number;
  reset: number;
}

/** Nodes are numbered from 0. */
export class PeerProxy {
  readonly counts: ProxyCounts = { connections: 0, refused: 0, reset: 0 };
  readonly #pids: () => readonly number[];
  readonly #servers: Server[] = [];
  readonly #rules = new Map<string, Rule>();
  readonly #connections = new Set<Connection>();

  private constructor(pids: () => readonly number[]) {
    this.#pids = pids;
  }

  /**
   * Opens one listening port per node.
   *
   * @param peerPorts the nodes' own peer ports
   * @param pids returns the nodes' current process ids
   */
  static async listen(
    peerPorts: readonly number[],
    pids: () => readonly number[],
  ): Promise<PeerProxy> {
    const proxy = new PeerProxy(pids);
    for (const [to, peerPort] of peerPorts.entries()) {
      const server = createServer((socket) => proxy.#accept(socket, to, peerPort));
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      proxy.#servers.push(server);
    }
    return proxy;
  }

  /** The proxy port for a node. */
  portOf(nodeIndex: number): number {
    const address = this.#servers[nodeIndex]?.address();
    if (typeof address !== 'object' || address === null)
      throw new Error(`no proxy for node ${nodeIndex}`);
    return address.port;
  }

  /** Directed pairs that are connected now, as `0>1`. */
  get connected(): ReadonlySet<string> {
    return new Set([...this.#connections].map(({ from, to }) => `${from}>${to}`));
  }

  /** Closes and refuses connections from one node to another. */
  cut(from: number, to: number): void {
    this.#rule(from, to).cut = true;
    this.#reset((connection) => connection.from === from && connection.to === to);
  }

  /** Silently holds back all traffic from one node to another. */
  stall(from: number, to: number): void {
    this.#rule(from, to).stalled = true;
  }

  /** Delays traffic from one node to another, which reorders it across connections. */
  delay(from: number, to: number, msMax: number): void {
    this.#rule(from, to).delayMsMax = msMax;
  }

  /** Limits the rate from one node to another. */
  throttle(from: number, to: number, bytesPerSecond: number): void {
    this.#rule(from, to).bytesPerSecond = bytesPerSecond;
  }

  /**
   * Stalls each connection once it carries more than `bytesMax` at a time, as a wrong MTU does.
   * Connections with small messages, such as heartbeats, go on.
   */
  stallLarge(from: number, to: number, bytesMax = 1400): void {
    this.#rule(from, to).chunkBytesMax = bytesMax;
  }

  /** The bytes that have passed from one node to another, whichever of them dialed. */
  deliveredBytes(from: number, to: number): number {
    return this.#rule(from, to).deliveredBytes;
  }

  /** Resets some connections in mid-stream. */
  resetRandomly(chance: number): void {
    this.#reset(() => Math.random() < chance);
  }

  /** Removes all faults and delivers stalled traffic. */
  heal(): void {
    for (const rule of this.#rules.values()) Object.assign(rule, noFault);
    for (const { pumps } of this.#connections) for (const pump of pumps) pump.flush();
  }

  async close(): Promise<void> {
    this.#reset(() => true);
    await Promise.all(
      this.#servers.map((server) => new Promise((resolve) => server.close(resolve))),
    );
  }

  #rule(from: number, to: number): Rule {
    const key = `${from}>${to}`;
    const rule = this.#rules.get(key) ?? { ...noFault, deliveredBytes: 0 };
    this.#rules.set(key, rule);
    return rule;
  }

  #reset(matches: (connection: Connection) => boolean): void {
    for (const connection of [...this.#connections].filter(matches)) {
      this.counts.reset += 1;
      for (const socket of connection.sockets) reset(socket);
    }
  }

  #accept(dialed: Socket, to: number, peerPort: number): void {
    const from = this.#dialerOf(dialed);
    if (from === undefined || this.#rule(from, to).cut) {
      this.counts.refused += 1;
      reset(dialed);
      return;
    }
    this.counts.connections += 1;
    const target = connect({ host: '127.0.0.1', port: peerPort, noDelay: true });
    dialed.setNoDelay(true);
    for (const socket of [dialed, target]) socket.on('error', () => undefined);
    const connection: Connection = {
      from,
      to,
      sockets: [dialed, target],
      pumps: [
        new Pump(dialed, target, this.#rule(from, to)),
        new Pump(target, dialed, this.#rule(to, from)),
      ],
    };
    this.#connections.add(connection);
    const untrack = (): void => {
      if (dialed.destroyed && target.destroyed) this.#connections.delete(connection);
    };
    for (const socket of connection.sockets) socket.on('close', untrack);
  }

  #dialerOf({ remotePort, localPort }: Socket): number | undefined {
    const inode = inodeOf(remotePort ?? 0, localPort ?? 0);
    if (inode === undefined) return undefined;
    const nodeIndex = this.#pids().findIndex((pid) => holdsSocket(pid, inode));
    return nodeIndex < 0 ? undefined : nodeIndex;
  }
}

/**
 * Resets a connection. One that is already ending is only closed, because Node.js would leak the
 * socket and the process would never exit.
 */
const reset = (socket: Socket): void => {
  if (socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
};

const hexPort = (port: number): string => port.toString(16).toUpperCase().padStart(4, '0');

/** The socket of this machine that is bound to `local` and connected to `remote`. */
const inodeOf = (local: number, remote: number): string | undefined =>
  readFileSync('/proc/net/tcp', 'latin1')
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .find(
      (fields) =>
        fields[1]?.endsWith(`:${hexPort(local)}`) === true &&
        fields[2]?.endsWith(`:${hexPort(remote)}`) === true,
    )?.[9];

const holdsSocket = (pid: number, inode: string): boolean => {
  // Processes and descriptors may disappear during the scan.
  try {
    return readdirSync(`/proc/${pid}/fd`).some((name) => {
      try {
        return readlinkSync(`/proc/${pid}/fd/${name}`) === `socket:[${inode}]`;
      } catch {
        return false;
      }
    });
  } catch {
    return false;
  }
};
