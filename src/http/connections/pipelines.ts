// Bounds the memory of pipelined requests, which Node has parsed and which wait for earlier ones.
// Those of a user are charged to the memory account. All others share one budget.
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { sourceOf } from '#base/io/addresses.ts';
import { RoundRobin } from '#base/io/round-robin.ts';
import { pipelinedBytesMax, pipelinedRequestsMax } from '#http/limits.ts';
import { Charge, type MemoryAccount } from '#service/memory-account.ts';
import type { ConnectionTable } from './connection-table.ts';

/** What the objects of a request and its response count as, and each name or value of a header. */
const requestObjectsBytes = 2048;
const headerStringBytes = 16;

/** The requests that wait on one connection. */
interface Pipeline {
  readonly socket: Socket;
  /** For each, the socket's `bytesRead` when it arrived. */
  readonly offsets: number[];
  /** What they take besides their text. */
  objectBytes: number;
  /** Undefined until the connection has a login. */
  charge: Charge | undefined;
  /** Its part of the shared budget. */
  anonymousBytes: number;
}

export class Pipelines {
  readonly #connections: ConnectionTable;
  readonly #memory: MemoryAccount;
  readonly #bySocket = new WeakMap<Socket, Pipeline>();
  /** The pipelines that have a part of the shared budget. */
  readonly #anonymous = new RoundRobin<Pipeline>();
  #anonymousBytes = 0;

  constructor(connections: ConnectionTable, memory: MemoryAccount) {
    this.#connections = connections;
    this.#memory = memory;
  }

  /** Counts a request that has to wait. At a limit, closes its connection or another one. */
  add(request: IncomingMessage): void {
    const pipeline = this.#pipelineOf(request.socket);
    pipeline.offsets.push(request.socket.bytesRead);
    pipeline.objectBytes += objectBytesOf(request);
    if (pipeline.offsets.length >= pipelinedRequestsMax) this.#close(pipeline);
    else this.#charge(pipeline);
    // Refusing the newest request instead would let one address keep all others from pipelining.
    while (this.#anonymousBytes > this.#memory.anonymousBytesMax) {
      const [oldest = pipeline] = this.#anonymous.largest();
      this.#charge(oldest);
      const hasLoggedIn = oldest.charge !== undefined;
      if (!hasLoggedIn) this.#close(oldest);
    }
  }

  /** Call it when the oldest request of a connection no longer waits. */
  remove(request: IncomingMessage): void {
    const pipeline = this.#pipelineOf(request.socket);
    pipeline.offsets.shift();
    pipeline.objectBytes -= objectBytesOf(request);
    this.#charge(pipeline);
  }

  #pipelineOf(socket: Socket): Pipeline {
    const known = this.#bySocket.get(socket);
    if (known !== undefined) return known;
    const pipeline = { socket, offsets: [], objectBytes: 0, charge: undefined, anonymousBytes: 0 };
    this.#bySocket.set(socket, pipeline);
    socket.once('close', () => this.#close(pipeline));
    return pipeline;
  }

  #charge(pipeline: Pipeline): void {
    const { socket, offsets, objectBytes } = pipeline;
    const user = this.#connections.userOf(socket);
    if (user !== undefined) pipeline.charge ??= new Charge(this.#memory, { user });
    const { charge } = pipeline;
    const textBytes = (offsets.at(-1) ?? 0) - (offsets[0] ?? 0);
    const bytes = textBytes + objectBytes;
    const fits = charge?.fits(bytes) ?? textBytes <= pipelinedBytesMax;
    if (!fits || socket.destroyed) {
      this.#close(pipeline);
      return;
    }
    charge?.setInTransit(bytes);
    this.#setAnonymousBytes(pipeline, charge === undefined ? bytes : 0);
  }

  #setAnonymousBytes(pipeline: Pipeline, bytes: number): void {
    this.#anonymousBytes += bytes - pipeline.anonymousBytes;
    pipeline.anonymousBytes = bytes;
    if (bytes === 0) this.#anonymous.delete(pipeline);
    else if (!this.#anonymous.has(pipeline)) {
      const address = this.#connections.find(pipeline.socket)?.address ?? '';
      this.#anonymous.add(sourceOf(address), pipeline);
    }
  }

  /** Node parses no further request of a destroyed socket. */
  #close(pipeline: Pipeline): void {
    pipeline.socket.destroy();
    pipeline.charge?.end();
    this.#setAnonymousBytes(pipeline, 0);
  }
}

const objectBytesOf = ({ rawHeaders }: IncomingMessage): number =>
  requestObjectsBytes + rawHeaders.length * headerStringBytes;
