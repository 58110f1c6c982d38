// Typed RPC between two processes. Each end serves an object of methods, and calls those of the
// other end through a proxy of that object's type, so "go to definition" on a call reaches its
// handler.
//
// A method takes at most one argument. Arguments and results are plain data, sent as MessagePack:
// properties that are undefined are omitted, lone surrogates become U+FFFD, and byte arrays arrive
// as views into a received chunk. Copy one that is kept for long. Calls are sent at once and start
// in the order in which they were made.

// This entry point omits the optional native module, which is no faster for small messages.
import { Packr, Unpackr } from 'msgpackr/pack';
import { CodedError, type ErrorCode, type ErrorDetails, isErrorCode } from '#errors.ts';
import { Slab } from '#io/slab.ts';
import { type ByteStream, Link, type LinkOptions } from './link.ts';

/**
 * The methods of the other process. A call rejects with the handler's CodedError, or when the
 * channel closes. In that case the handler may still have run.
 */
export type Remote<Service> = {
  readonly [Name in keyof Service]: Service[Name] extends (
    ...request: infer Request extends [unknown?]
  ) => infer Reply
    ? (...request: Request) => Promise<Awaited<Reply>>
    : never;
};

/** The same methods as one-way messages, which are dropped if the channel is closed. */
export type Notifier<Service> = {
  readonly [Name in keyof Service]: Service[Name] extends (
    ...request: infer Request extends [unknown?]
  ) => unknown
    ? (...request: Request) => void
    : never;
};

/**
 * A call that has arrived. `run` calls its handler, and queues the reply unless that is a promise.
 */
export type IncomingCall<Service> = {
  [Name in keyof Service]: {
    readonly method: Name;
    readonly request: Service[Name] extends (request: infer Request) => unknown ? Request : never;
    readonly run: () => void;
  };
}[keyof Service];

export interface ServeOptions<Service> {
  /** Decides when calls run. By default each runs as it arrives. */
  readonly schedule?: (call: IncomingCall<Service>) => void;
  /**
   * Converts a handler's error for the caller. By default any but a CodedError ends this process.
   */
  readonly errorOf?: (error: unknown) => CodedError;
}

/** Settings of one end of an IPC channel. */
export interface ChannelOptions extends Omit<LinkOptions, 'onFrame'> {
  /** The error with which calls reject once the channel has closed. */
  readonly closedError?: () => Error;
  /** Sends only standard MessagePack, for a process that may be of another release. */
  readonly isPortable?: boolean;
}

interface Call {
  /** Absent in a one-way message. */
  readonly id?: number;
  readonly method: string;
  readonly request: unknown;
}

interface Reply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string } & ErrorDetails;
}

type PendingCall = Pick<PromiseWithResolvers<unknown>, 'resolve' | 'reject'>;

const hasNoUndefined = (object: Record<string, unknown>): boolean => {
  for (const name in object) if (object[name] === undefined) return false;
  return true;
};

/**
 * A record names its fields only the first time on a channel. It cannot omit one, so an object with
 * an undefined property is sent as a map, which takes twice as long.
 */
const createPacker = (isPortable: boolean): Packr => {
  const values = { skipValues: [undefined], encodeUndefinedAsNil: true, useToJSON: false };
  return new Packr({ ...values, sequential: true, useRecords: !isPortable && hasNoUndefined });
};

/** All packers share a buffer that never shrinks, so it is replaced after a larger message. */
const reusedBytesMax = 256 * 1024;
const freshBufferBytes = 8 * 1024;

const requireCodedError = (error: unknown): CodedError => {
  if (error instanceof CodedError) return error;
  throw error;
};

/** An object whose every method calls `send`. It has no `then`, so that a promise can hold it. */
const proxyOf = (send: (method: string, request: unknown) => unknown): unknown =>
  new Proxy(Object.create(null) as Record<string, unknown>, {
    get: (methods, name) => {
      if (typeof name !== 'string' || name === 'then') return undefined;
      methods[name] ??= (request: unknown) => send(name, request);
      return methods[name];
    },
  });

/** One end of an IPC channel. */
export class Channel {
  readonly #link: Link;
  readonly #closedError: () => Error;
  readonly #handlers = new Map<string, (call: Call) => void>();
  /** The slot of a call is its ID. */
  readonly #pending = new Slab<PendingCall>();
  readonly #isPortable: boolean;
  #packer: Packr;

  constructor(stream: ByteStream, { closedError, isPortable = false, ...options }: ChannelOptions) {
    this.#isPortable = isPortable;
    this.#packer = createPacker(isPortable);
    const unpacker = new Unpackr({ sequential: true, mapsAsObjects: true });
    this.#closedError = closedError ?? (() => new Error('the other process has exited'));
    this.#link = new Link(stream, {
      ...options,
      onFrame: (frame) => this.#receive(unpacker.unpack(frame) as Call | Reply),
      onClose: (reason) => {
        this.#pending.forEach((_call, id) => {
          this.#pending.take(id)?.reject(this.#closedError());
        });
        options.onClose(reason);
      },
    });
  }

  get closed(): boolean {
    return this.#link.closed;
  }

  /** Whether messages are queued for the next flush. */
  get hasQueuedMessages(): boolean {
    return this.#link.hasQueuedFrames;
  }

  /** Lets the other end call the methods of a plain object, in addition to those served so far. */
  serve<Service extends object>(service: Service, options: ServeOptions<Service> = {}): void {
    const { schedule = ({ run }) => run(), errorOf = requireCodedError } = options;
    for (const [method, handler] of Object.entries(service)) {
      this.#handlers.set(method, ({ id, request }) => {
        const run = (): void => this.#run(id, () => handler(request), errorOf);
        schedule({ method, request, run } as IncomingCall<Service>);
      });
    }
  }

  /** The methods that the other end serves. */
  remote<Service>(): Remote<Service> {
    return proxyOf((method, request) => {
      if (this.closed) return Promise.reject(this.#closedError());
      const call = Promise.withResolvers<unknown>();
      this.#send({ id: this.#pending.put(call), method, request });
      return call.promise;
    }) as Remote<Service>;
  }

  /** Like {@link remote}, without replies. */
  notifier<Service>(): Notifier<Service> {
    return proxyOf((method, request) => this.#send({ method, request })) as Notifier<Service>;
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

  #send(message: Call | Reply): void {
    try {
      const frame = this.#packer.pack(message);
      this.#link.send(frame);
      if (frame.length > reusedBytesMax)
        this.#packer.useBuffer(Buffer.allocUnsafeSlow(freshBufferBytes));
    } catch (error) {
      // The packer would refer to records of this message, which the other end has not seen.
      this.#packer = createPacker(this.#isPortable);
      if ('method' in message && message.id !== undefined) this.#pending.take(message.id);
      throw error;
    }
  }

  #receive(message: Call | Reply): void {
    if ('method' in message) {
      const handler = this.#handlers.get(message.method);
      if (handler !== undefined) handler(message);
      else this.#sendError(message.id, new CodedError('not_ready', 'this call is not served now'));
      return;
    }
    const call = this.#pending.take(message.id);
    if (message.error === undefined) call?.resolve(message.result);
    else {
      const { code, message: text, ...details } = message.error;
      call?.reject(new CodedError(isErrorCode(code) ? code : 'internal', text, details));
    }
  }

  #run(id: number | undefined, handle: () => unknown, errorOf: typeof requireCodedError): void {
    const succeed = (result: unknown): void => {
      if (id !== undefined) this.#send({ id, result });
    };
    const fail = (error: unknown): void => this.#sendError(id, errorOf(error));
    try {
      const result = handle();
      // Do not await a plain result: the process may block in SQLite before the next microtask.
      if (result instanceof Promise) result.then(succeed, fail);
      else succeed(result);
    } catch (error) {
      fail(error);
    }
  }

  #sendError(id: number | undefined, { code, message, details }: CodedError): void {
    if (id !== undefined)
      this.#send({ id, error: { ...details, cause: undefined, code, message } });
  }
}
