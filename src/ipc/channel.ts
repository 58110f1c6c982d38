// Typed RPC between two processes over a Link. A method has one reply; an event has none.
import { deserialize, serialize } from 'node:v8';
import { unreachable } from '#invariant.ts';
import { Slab } from '#io/slab.ts';
import { type ByteStream, type Frame, Link, type LinkOptions } from './link.ts';

/**
 * Serializes one type. The result of `encode` is copied immediately. A slice of `bytes` retains the
 * whole received chunk, so `decode` must copy long-lived data.
 */
export interface ChannelCodec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Buffer): T;
}

/** A request and its reply. `kind` is unique within the channel, 1 to 126. */
export interface Method<Request, Reply> {
  readonly kind: number;
  readonly request: ChannelCodec<Request>;
  readonly reply: ChannelCodec<Reply>;
}

/** A one-way message. `kind` is unique within the channel, 1 to 126. */
export interface ChannelEvent<Value> {
  readonly kind: number;
  readonly value: ChannelCodec<Value>;
}

/** A reply, or `gone` if the channel closed. In that case the call may still have run. */
export type CallResult<Reply> =
  | { readonly kind: 'reply'; readonly reply: Reply }
  | { readonly kind: 'gone' };

/** Raw bytes. Decoding copies them, so they can outlive the handler. */
export const bytesCodec: ChannelCodec<Uint8Array> = {
  encode: (value) => value,
  decode: (bytes) => Buffer.from(bytes),
};

/** An empty payload. */
export const emptyCodec: ChannelCodec<undefined> = {
  encode: () => Buffer.alloc(0),
  decode: () => undefined,
};

/** JSON, for infrequent messages such as startup and status. */
export const jsonCodec = <T>(): ChannelCodec<T> => ({
  encode: (value) => Buffer.from(JSON.stringify(value)),
  decode: (bytes) => JSON.parse(bytes.toString('utf8')) as T,
});

/** The structured clone format, for messages that mix bytes with other values. */
export const cloneCodec = <T>(): ChannelCodec<T> => ({
  encode: serialize,
  decode: (bytes) => deserialize(Buffer.from(bytes)) as T,
});

/** Upper bound on concurrent calls. */
const slotsMax = 2 ** 20;
/** Generations per slot. Slot and generation together fit in 31 bits. */
const generationsMax = 2 ** 11;

/** The bit of a frame's kind that marks a reply. */
const replyBit = 0x80;

/** Settings of one end of an IPC channel. */
export type ChannelOptions = Omit<LinkOptions, 'onFrame'>;

type Handler = (payload: Buffer, request: number) => void;

/** One end of an IPC channel. */
export class Channel {
  readonly #link: Link;
  readonly #handlers = new Map<number, Handler>();
  readonly #pending = new Slab<(payload: Buffer | undefined) => void>();
  /** The latest call number of each slot. */
  readonly #callIds: number[] = [];
  #generation = 0;

  constructor(stream: ByteStream, options: ChannelOptions) {
    this.#link = new Link(stream, {
      ...options,
      onFrame: (frame) => this.#dispatch(frame),
      onClose: (reason) => {
        this.#pending.forEach((done, slot) => {
          this.#pending.take(slot);
          done(undefined);
        });
        options.onClose(reason);
      },
    });
  }

  /** Whether the channel is under backpressure. */
  get blocked(): boolean {
    return this.#link.blocked;
  }

  get closed(): boolean {
    return this.#link.closed;
  }

  /** Whether messages are queued for the next flush. */
  get hasQueuedMessages(): boolean {
    return this.#link.pendingBytes > 0;
  }

  /** The number of calls awaiting a reply. */
  get callsInFlight(): number {
    return this.#pending.size;
  }

  /** Registers a method handler, which must call `reply` exactly once. */
  serve<Request, Reply>(
    method: Method<Request, Reply>,
    handler: (request: Request, reply: (value: Reply) => void) => void,
  ): void {
    this.#handlers.set(method.kind, (payload, request) => {
      handler(method.request.decode(payload), (value) => {
        this.#link.send(method.kind | replyBit, request, method.reply.encode(value));
      });
    });
  }

  /** Registers an event handler. */
  on<Value>(event: ChannelEvent<Value>, handler: (value: Value) => void): void {
    this.#handlers.set(event.kind, (payload) => handler(event.value.decode(payload)));
  }

  /** Calls a method. `done` runs once, asynchronously unless the link is already closed. */
  call<Request, Reply>(
    method: Method<Request, Reply>,
    request: Request,
    done: (result: CallResult<Reply>) => void,
  ): void {
    if (this.#link.closed) {
      done({ kind: 'gone' });
      return;
    }
    const slot = this.#pending.put((payload) => {
      done(
        payload === undefined
          ? { kind: 'gone' }
          : { kind: 'reply', reply: method.reply.decode(payload) },
      );
    });
    this.#generation = (this.#generation + 1) % generationsMax;
    const callId = this.#generation * slotsMax + slot + 1;
    this.#callIds[slot] = callId;
    this.#link.send(method.kind, callId, method.request.encode(request));
  }

  /** {@link call} as a promise. Rejects if the channel closes. */
  async request<Request, Reply>(method: Method<Request, Reply>, request: Request): Promise<Reply> {
    const result = await new Promise<CallResult<Reply>>((resolve) => {
      this.call(method, request, resolve);
    });
    switch (result.kind) {
      case 'reply':
        return result.reply;
      case 'gone':
        throw new Error('the process at the other end of the pipe has exited');
      default:
        return unreachable(result);
    }
  }

  /** Sends an event. */
  notify<Value>(event: ChannelEvent<Value>, value: Value): void {
    this.#link.send(event.kind, 0, event.value.encode(value));
  }

  /** Writes queued messages now. Returns whether the pipe accepted everything. */
  flush(): boolean {
    return this.#link.flush();
  }

  /** Calls `done` once the data left over by {@link flush} has been written. */
  whenDrained(done: () => void): void {
    this.#link.whenDrained(done);
  }

  /** Closes the channel immediately. */
  close(): void {
    this.#link.close();
  }

  #dispatch(frame: Frame): void {
    if ((frame.kind & replyBit) !== 0) {
      const slot = (frame.request - 1) % slotsMax;
      // Ignore a duplicate reply whose slot has been reused.
      if (this.#callIds[slot] !== frame.request) return;
      this.#pending.take(slot)?.(frame.payload);
      return;
    }
    this.#handlers.get(frame.kind)?.(frame.payload, frame.request);
  }
}
