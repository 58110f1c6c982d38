// Typed RPC between two processes. Each end serves an object of methods, and calls those of the
// other end through a proxy of that object's type, so "go to definition" on a call reaches its
// handler.
//
// A method takes at most one argument. Arguments and results are plain data, sent as MessagePack:
// properties that are undefined are omitted, lone surrogates become U+FFFD, and byte arrays arrive
// as views into a received chunk. Copy one that is kept for long. Calls are sent at once and start
// in the order in which they were made. A parent connects to its child with child-channel.ts.

import { CodedError, isErrorCode, messageOf } from '#base/errors.ts';
import { InvariantError, invariant } from '#base/invariant.ts';
import { Slab } from '#base/io/slab.ts';
import {
  backpressureBytes,
  payloadBytesMax,
  resultFrameBytesMax,
  unreadRepliesBytesMax,
} from '#base/limits.ts';
import { lineLengthMax } from './child-output.ts';
import { type Call, isEnvelope, type Reply } from './envelope.ts';
import { type ByteStream, Link, type LinkOptions } from './link.ts';
import { MessageCodec } from './message-codec.ts';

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
   * Converts a handler's error for the caller. By default any but a CodedError ends this process
   * or, with a guard, the other one.
   */
  readonly errorOf?: (error: unknown) => CodedError;
}

/**
 * Checks what an untrusted process sends; see child-channel.ts. A fault completes the sentence "The
 * process sent ...".
 */
export interface MessageChecks {
  readonly faultOfReply: (method: string, reply: unknown, request: unknown) => string | undefined;
  readonly faultOfCall: (method: string, request: unknown) => string | undefined;
}

/** The checks of a parent, and what it does when one fails. */
export interface Guard extends MessageChecks {
  /** Called once, before the channel closes. Returns the error with which calls then reject. */
  readonly onFault: (fault: string) => Error;
}

/** Settings of one end of an IPC channel. */
export interface ChannelOptions extends Omit<LinkOptions, 'onFrame' | 'onOversized'> {
  /** The error with which calls reject once the channel has closed. */
  readonly closedError?: () => Error;
  /** Sends only standard MessagePack, for a process that may be of another release. */
  readonly isPortable?: boolean;
  readonly guard?: Guard;
  /** In a child: its parent's checks. A message that fails them is not sent, and its call fails. */
  readonly ownChecks?: MessageChecks;
}

interface PendingCall {
  readonly method: string;
  readonly request: unknown;
  readonly resolve: (result: unknown, request: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** An object whose every method calls `send`. It has no `then`, so that a promise can hold it. */
const proxyOf = (send: (method: string, request: unknown) => unknown): unknown =>
  new Proxy(Object.create(null) as Record<string, unknown>, {
    get: (methods, name) => {
      if (typeof name !== 'string' || name === 'then') return undefined;
      methods[name] ??= (request: unknown) => send(name, request);
      return methods[name];
    },
  });

/** A child's errors end up in the log, in alarms and in the status. */
const withShortError = (message: Call | Reply): Call | Reply => {
  if ('method' in message || message.error === undefined) return message;
  const { message: text, hint } = message.error;
  const short = {
    message: text.slice(0, lineLengthMax),
    ...(hint && { hint: hint.slice(0, lineLengthMax) }),
  };
  return { ...message, error: { ...message.error, ...short } };
};

/** One end of an IPC channel. */
export class Channel {
  /** The reply to a call of a method that is not served. */
  unservedError = (): CodedError => new CodedError('not_ready', 'this call is not served now');
  readonly #stream: ByteStream;
  readonly #link: Link;
  readonly #codec: MessageCodec;
  readonly #guard: Guard | undefined;
  readonly #ownChecks: MessageChecks | undefined;
  /** Each sends a reply that was held back. The child is not read while there are any. */
  readonly #heldReplies: (() => void)[] = [];
  readonly #handlers = new Map<string, (call: Call) => void>();
  /** The slot of a call is its ID. */
  readonly #pending = new Slab<PendingCall>();
  #closedError: () => Error;

  constructor(
    stream: ByteStream,
    { closedError, isPortable = false, guard, ownChecks, ...options }: ChannelOptions,
  ) {
    this.#codec = new MessageCodec(isPortable);
    this.#stream = stream;
    this.#guard = guard;
    this.#ownChecks = ownChecks;
    this.#closedError = closedError ?? (() => new Error('the other process has exited'));
    this.#link = new Link(stream, {
      ...options,
      onFrame: (frame) => {
        if (guard === undefined) this.#receive(this.#codec.decode(frame) as Call | Reply);
        else this.#receiveGuarded(frame, guard);
      },
      onOversized: (length) => {
        if (guard !== undefined) this.reject(`a message of ${length} bytes`);
      },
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

  /** Whether the other end has so much to read that work which can be declined should be. */
  get isCongested(): boolean {
    return this.#link.unsentBytes > resultFrameBytesMax;
  }

  /** Lets the other end call the methods of a plain object, in addition to those served so far. */
  serve<Service extends object>(service: Service, options: ServeOptions<Service> = {}): void {
    const { schedule, errorOf = this.#requireCodedError } = options;
    for (const [method, handler] of Object.entries(service)) {
      this.#handlers.set(method, (call) => {
        const run = (): void => this.#run(call, handler, errorOf);
        if (schedule === undefined) run();
        else schedule({ method, request: call.request, run } as IncomingCall<Service>);
      });
    }
  }

  /** The methods that the other end serves. */
  remote<Service>(): Remote<Service> {
    return proxyOf((method, request) => {
      const { promise, resolve, reject } = Promise.withResolvers<unknown>();
      this.call(method, request, resolve, reject);
      return promise;
    }) as Remote<Service>;
  }

  /** Like {@link remote}, without a promise: `resolve` runs as soon as the reply is read. */
  call(
    method: string,
    request: unknown,
    resolve: PendingCall['resolve'],
    reject: PendingCall['reject'],
  ): void {
    if (this.closed) reject(this.#closedError());
    else
      this.#sendCall({
        id: this.#pending.put({ method, request, resolve, reject }),
        method,
        request,
      });
  }

  /** Like {@link remote}, without replies. */
  notifier<Service>(): Notifier<Service> {
    return proxyOf((method, request) => this.#sendCall({ method, request })) as Notifier<Service>;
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

  /**
   * Ends a guarded channel and its child, for a message that the parent knows to be impossible.
   * Messages that arrived after it are dropped, unless they were delivered already.
   *
   * @param fault completes the sentence "The process sent ..."
   */
  reject(fault: string): void {
    invariant(this.#guard !== undefined, 'only a guarded channel rejects messages');
    if (this.closed) return;
    const error = this.#guard.onFault(fault);
    this.#closedError = () => error;
    this.close();
  }

  /** @throws CodedError `result_too_large` */
  #send(message: Call | Reply): void {
    this.#link.send(this.#codec.encode(message, this.#ownChecks !== undefined));
  }

  /** A call that may not be sent is rejected, and such a one-way message is dropped. */
  #sendCall(call: Call): void {
    try {
      const fault = this.#ownChecks?.faultOfCall(call.method, call.request);
      if (fault !== undefined)
        throw new CodedError('bad_request', `A value of the request would lead to ${fault}`);
      this.#send(call);
    } catch (error) {
      const pending = call.id === undefined ? undefined : this.#pending.take(call.id);
      if (!(error instanceof CodedError)) throw error;
      pending?.reject(new CodedError(error.code, error.message, { applied: 'no' }));
    }
  }

  #sendResult(
    { id, method, request }: Call,
    result: unknown,
    fail: (error: unknown) => void,
  ): void {
    if (id === undefined) return;
    try {
      const fault = this.#ownChecks?.faultOfReply(method, result, request);
      if (fault !== undefined) throw new Error(`a handler returned ${fault}`);
      this.#send({ id, result });
    } catch (error) {
      fail(error);
    }
  }

  get #mustHoldReplies(): boolean {
    if (this.#guard === undefined) return false;
    return this.#heldReplies.length > 0 || this.#link.unsentBytes > backpressureBytes;
  }

  /**
   * A held reply is not encoded yet, so many that share one large value take its memory only once.
   * A child that never reads is not heard either, and so is killed as one that hangs.
   */
  #holdReply(send: () => void): void {
    if (this.#link.unsentBytes > unreadRepliesBytesMax) {
      this.reject('calls without reading their replies');
    } else if (this.#heldReplies.push(send) === 1) {
      this.#stream.pause?.();
      this.#link.whenDrained(this.#sendHeldReplies);
    }
  }

  readonly #sendHeldReplies = (): void => {
    while (this.#heldReplies.length > 0 && !this.closed) {
      if (this.#link.unsentBytes > backpressureBytes) {
        this.#link.whenDrained(this.#sendHeldReplies);
        return;
      }
      this.#heldReplies.shift()?.();
    }
    this.#stream.resume?.();
  };

  #receiveGuarded(frame: Buffer, guard: Guard): void {
    const message = this.#codec.decodeUntrusted(frame);
    if (!isEnvelope(message)) {
      this.reject('a message that cannot be read');
      return;
    }
    const fault = this.#faultOf(message, guard);
    if (fault === undefined) this.#receive(withShortError(message));
    else this.reject(fault);
  }

  #faultOf(message: Call | Reply, guard: Guard): string | undefined {
    if ('method' in message) return guard.faultOfCall(message.method, message.request);
    const call = this.#pending.get(message.id);
    if (call === undefined) return 'a reply to no call';
    if (message.error !== undefined) return undefined;
    return guard.faultOfReply(call.method, message.result, call.request);
  }

  /** A broken invariant is this process's own fault, regardless of the caller. */
  readonly #requireCodedError = (error: unknown): CodedError => {
    if (error instanceof CodedError) return error;
    if (this.#guard === undefined || error instanceof InvariantError) throw error;
    this.reject(`a call that could not be handled (${messageOf(error)})`);
    return new CodedError('internal', messageOf(error));
  };

  #receive(message: Call | Reply): void {
    if ('method' in message) {
      const handler = this.#handlers.get(message.method);
      if (handler !== undefined) handler(message);
      else this.#sendError(message.id, this.unservedError());
      return;
    }
    const call = this.#pending.take(message.id);
    if (message.error === undefined) call?.resolve(message.result, call.request);
    else {
      const { code, message: text, ...details } = message.error;
      call?.reject(new CodedError(isErrorCode(code) ? code : 'internal', text, details));
    }
  }

  #run(
    call: Call,
    handler: (request: unknown) => unknown,
    errorOf: (error: unknown) => CodedError,
  ): void {
    const succeed = (result: unknown): void => {
      if (this.#mustHoldReplies) this.#holdReply(() => this.#sendResult(call, result, fail));
      else this.#sendResult(call, result, fail);
    };
    const fail = (error: unknown): void => this.#sendError(call.id, errorOf(error));
    try {
      const result = handler(call.request);
      // Do not await a plain result: the process may block in SQLite before the next microtask.
      if (result instanceof Promise) result.then(succeed, fail);
      else succeed(result);
    } catch (error) {
      fail(error);
    }
  }

  #sendError(id: number | undefined, { code, message, details }: CodedError): void {
    if (id === undefined) return;
    const reply = { id, error: { ...details, cause: undefined, code, message } };
    if (this.#mustHoldReplies) this.#holdReply(() => this.#send(reply));
    // An error can quote a value of any size.
    else this.#send(message.length > payloadBytesMax ? withShortError(reply) : reply);
  }
}
