// A WebSocket with the limits that HTTP requests and responses have: on the memory and time that
// its messages take to arrive, and on the time that the client takes to read. It knows nothing of
// the protocol inside.

import websocket, { type WebSocket } from '@fastify/websocket';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { requestTimeoutMs } from '#base/limits.ts';
import {
  bodyBytesPerSecondMin,
  connectionCheckMs,
  pipelinedBytesMax,
  requestOverheadBytes,
  responseSliceBytes,
  socketChunkBytesMin,
  socketCloseMs,
  socketLoginFramesMax,
  socketLoginMs,
  socketPendingBytesMax,
  socketPingMs,
} from '#http/limits.ts';
import { Charge, noMemoryError } from '#http/memory-account.ts';
import { readingTimeMs, recordCompletion } from '#http/plugins/responses.ts';
import { nextSlice } from '#http/time-slices.ts';
import type { FrameBoundaries } from './frame-boundaries.ts';
import { FrameFeed } from './frame-feed.ts';

/** RFC 6455, 7.4, and IANA's registry. */
export const closeCodes = {
  goingAway: 1001,
  protocolError: 1002,
  unsupportedData: 1003,
  invalidData: 1007,
  policyViolation: 1008,
  internalError: 1011,
  tryAgainLater: 1013,
} as const;

const closeReasonCharactersMax = 123;
/** ws keeps a buffer for each part of an unfinished message, so a smaller part counts as this. */
const partBytesMin = 128;

/** A short message is a view of its TLS record, and would keep all that in memory, uncharged. */
const standalone = (message: Buffer): Buffer =>
  message.buffer.byteLength > 2 * message.length + requestOverheadBytes
    ? Buffer.from(new Uint8Array(message).buffer)
    : message;

/** Lets routes declare a `wsHandler`. The first of `subprotocols` that is offered is chosen. */
export const registerWebSockets = async (
  app: FastifyInstance,
  bytesMax: number,
  subprotocols: readonly string[],
): Promise<void> => {
  // The types of ws lack some of its options.
  const options = {
    maxPayload: bytesMax,
    maxBufferedChunks: Math.ceil(Math.max(bytesMax, pipelinedBytesMax) / socketChunkBytesMin),
    closeTimeout: socketCloseMs,
    handleProtocols: (offered: Set<string>) =>
      subprotocols.find((name) => offered.has(name)) ?? false,
  };
  // After an invalid frame ws closes the socket itself, with a code that says why.
  await app.register(websocket, { options, errorHandler: () => undefined });
};

export interface SocketHandlers {
  /** The message's charge ends when this settles. */
  readonly onMessage: (message: Buffer, charge: Charge) => Promise<void>;
  /** Whether the pending messages may be waiting for one that has yet to be read. */
  readonly needsInput: () => boolean;
  /** Called every `connectionCheckMs`. */
  readonly onCheck: () => void;
  readonly onClose: () => void;
}

/** It counts as unauthenticated until `request.state.login` is set. */
export class BoundedSocket {
  readonly #socket: WebSocket;
  readonly #request: FastifyRequest;
  readonly #handlers: SocketHandlers;
  readonly #feed: FrameFeed;
  /** Parsed before authentication. What follows a `hello` waits until that is answered. */
  #anonymousBytes = 0;
  #anonymousFrames = 0;
  /** Of a message that is not complete yet. */
  #arrivingBytes = 0;
  #arrivingSinceMs = 0;
  readonly #arriving: Charge;
  /** Of the messages that are being served. */
  #pendingCount = 0;
  #pendingBytes = 0;
  /** Settles when the messages so far have been sent. Their fragments must not interleave. */
  #sent: Promise<unknown> = Promise.resolve();
  /** When the client must have read what is being sent. */
  #readDeadlineMs = Infinity;

  constructor(socket: WebSocket, request: FastifyRequest, handlers: SocketHandlers) {
    this.#socket = socket;
    this.#request = request;
    this.#handlers = handlers;
    this.#arriving = new Charge(request.server.services.memory, request.state);
    recordCompletion(request, 101);
    this.#feed = new FrameFeed({
      socket: request.socket,
      budgets: request.server.services.listener.budgets,
      owner: request.state,
      onPart: (bytes, frame) => this.#onPart(bytes, frame),
      onError: (error) => this.fail(error),
    });
    socket.on('error', () => this.#feed.end());
    socket.on(
      'message',
      (data: Buffer, isBinary) => void this.#onMessage(standalone(data), isBinary),
    );
    // Check after pending input is read: it may have arrived while this process was paused.
    const checks = setInterval(() => setImmediate(() => this.#check()), connectionCheckMs);
    // Keeps proxies from closing an idle socket, and lets TCP notice a peer that has vanished.
    const pings = setInterval(() => socket.ping(), socketPingMs);
    socket.once('close', () => {
      clearInterval(checks);
      clearInterval(pings);
      this.#arriving.end();
      handlers.onClose();
    });
  }

  get isOpen(): boolean {
    return this.#socket.readyState === this.#socket.OPEN;
  }

  /** No message is being served. */
  get isIdle(): boolean {
    return this.#pendingCount === 0;
  }

  /**
   * Sends the pieces as one message, as fast as the client reads. A long message keeps the others
   * waiting, so it takes its turn only once its first fragment is ready.
   */
  async send(
    pieces: AsyncIterable<string> | Iterable<string>,
    onFragmentSent?: (length: number) => void,
  ): Promise<void> {
    let endTurn: (() => void) | undefined;
    let text = '';
    try {
      for await (const piece of pieces) {
        text += piece;
        if (text.length < responseSliceBytes) continue;
        endTurn ??= await this.#takeTurn();
        await this.#write(text, false);
        onFragmentSent?.(text.length);
        text = '';
        if (!this.isOpen) return;
      }
      endTurn ??= await this.#takeTurn();
      await this.#write(text, true);
    } catch (error) {
      // Before the next message, which would otherwise continue this one.
      this.fail(error);
    } finally {
      endTurn?.();
    }
  }

  /** Call it when `needsInput` may have become true, other than at the end of a message. */
  maybeResume(): void {
    if (this.#feed.isPaused) this.#account();
  }

  /** `reason` is cut to fit the frame. */
  close(code: number, reason: string): void {
    this.#socket.close(code, reason.replace(/[^ -~]/g, '?').slice(0, closeReasonCharactersMax));
  }

  /** Logs an unexpected error, and closes the socket. */
  fail(error: unknown): void {
    const { id, server } = this.#request;
    server.services.onFault(id, error);
    this.close(closeCodes.internalError, `Internal error; the node's log has it under ${id}`);
  }

  async #takeTurn(): Promise<() => void> {
    const previous = this.#sent;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#sent = promise;
    await previous;
    return resolve;
  }

  /** Resolves when the kernel has the text, or the socket is closed. */
  async #write(text: string, fin: boolean): Promise<void> {
    this.#readDeadlineMs = this.#request.server.services.nowMs() + readingTimeMs(text.length);
    let rest = text.length > responseSliceBytes ? Buffer.from(text) : text;
    // Encrypting a long row at once would block the event loop.
    while (typeof rest !== 'string' && rest.length > 2 * responseSliceBytes && this.isOpen) {
      await this.#writeFragment(rest.subarray(0, responseSliceBytes), false);
      await nextSlice(this.#request.state.user);
      rest = rest.subarray(responseSliceBytes);
    }
    await this.#writeFragment(rest, fin);
    this.#readDeadlineMs = Infinity;
  }

  #writeFragment(data: string | Buffer, fin: boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#socket.send(data, { fin, binary: false }, () => resolve());
    });
  }

  get #isAuthenticated(): boolean {
    return this.#request.state.login !== undefined;
  }

  #onPart(bytes: number, frame: FrameBoundaries): void {
    if (!frame.isControl) {
      if (this.#arrivingBytes === 0) this.#arrivingSinceMs = this.#request.server.services.nowMs();
      this.#arrivingBytes += Math.max(bytes, partBytesMin);
    }
    if (!this.#isAuthenticated) {
      this.#anonymousBytes += Math.max(bytes, socketChunkBytesMin);
      if (frame.isComplete) this.#anonymousFrames += 1;
    }
    this.#account();
  }

  async #onMessage(message: Buffer, isBinary: boolean): Promise<void> {
    if (isBinary) this.close(closeCodes.unsupportedData, 'Only text messages are accepted');
    const bytes = message.length + requestOverheadBytes;
    this.#arrivingBytes = 0;
    this.#pendingCount += 1;
    this.#pendingBytes += bytes;
    this.#account();
    const charge = new Charge(this.#request.server.services.memory, this.#request.state);
    try {
      if (this.#admits(charge, bytes) && this.isOpen)
        await this.#handlers.onMessage(message, charge);
    } catch (error) {
      this.fail(error);
    } finally {
      charge.end();
      this.#pendingCount -= 1;
      this.#pendingBytes -= bytes;
      this.#account();
    }
  }

  /** Charges input to the user. If it is too much, closes the socket and returns false. */
  #admits(charge: Charge, bytes: number): boolean {
    if (!this.#isAuthenticated) {
      const hasFewFrames = this.#anonymousFrames <= socketLoginFramesMax;
      if (hasFewFrames && this.#anonymousBytes <= pipelinedBytesMax) return true;
      this.close(closeCodes.policyViolation, 'Too much was sent before logging in');
      return false;
    }
    const fits = charge.fits(bytes);
    if (fits) charge.setInTransit(bytes);
    else this.close(closeCodes.tryAgainLater, noMemoryError().message);
    return fits;
  }

  /** Stops reading while the socket holds much. */
  #account(): void {
    const fits = this.#admits(this.#arriving, this.#arrivingBytes);
    // One large request must not keep out the next, which may be what it waits for.
    const isFull = this.#isAuthenticated
      ? this.#pendingCount > 1 &&
        this.#pendingBytes > socketPendingBytesMax &&
        !this.#handlers.needsInput()
      : this.#pendingCount > 0;
    if (isFull || !fits) this.#feed.pause();
    else if (this.#feed.isPaused) this.#resume();
  }

  #resume(): void {
    // The pause was not the client's delay.
    this.#arrivingSinceMs = this.#request.server.services.nowMs();
    this.#feed.resume();
  }

  #check(): void {
    const { state, server } = this.#request;
    const now = server.services.nowMs();
    const arrivalMsMax = requestTimeoutMs + (this.#arrivingBytes * 1000) / bodyBytesPerSecondMin;
    const isArriving = this.#arrivingBytes > 0 && !this.#feed.isPaused;
    if (now > this.#readDeadlineMs) this.#socket.terminate();
    else if (!this.#isAuthenticated && now - state.startedMs > socketLoginMs)
      this.close(closeCodes.policyViolation, 'The client did not log in');
    else if (isArriving && now - this.#arrivingSinceMs > arrivalMsMax)
      this.close(closeCodes.policyViolation, 'A message took too long to arrive');
    else this.#handlers.onCheck();
  }
}
