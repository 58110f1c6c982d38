// A WebSocket with the limits that HTTP requests and responses have: on the memory and time that
// its messages take to arrive, and on the time that the client takes to read. It knows nothing of
// the protocol inside.

import type { IncomingMessage } from 'node:http';
import websocket, { type WebSocket } from '@fastify/websocket';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Awaitable } from '#base/io/awaitable.ts';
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
  socketRefusableBytesMax,
} from '#http/limits.ts';
import { readingTimeMs, recordCompletion } from '#http/plugins/responses.ts';
import { Charge, noMemoryError } from '#service/memory-account.ts';
import { nextSlice } from '#service/time-slices.ts';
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

/** Lets routes declare a `wsHandler`. The first offered of the subprotocols of a path is chosen. */
export const registerWebSockets = async (
  app: FastifyInstance,
  bytesMax: number,
  subprotocolsAt: (url: string) => readonly string[],
): Promise<void> => {
  // The types of ws lack some of its options.
  const options = {
    maxPayload: bytesMax,
    maxBufferedChunks: Math.ceil(Math.max(bytesMax, pipelinedBytesMax) / socketChunkBytesMin),
    closeTimeout: socketCloseMs,
    handleProtocols: (offered: Set<string>, { url = '' }: IncomingMessage) =>
      subprotocolsAt(url).find((name) => offered.has(name)) ?? false,
  };
  // After an invalid frame ws closes the socket itself, with a code that says why.
  await app.register(websocket, { options, errorHandler: () => undefined });
};

export interface SocketHandlers {
  /** The message's charge ends when this settles. */
  readonly onMessage: (message: Buffer, charge: Charge) => Promise<void>;
  /** Refuses a small message for which its user has no memory. Without it, the socket closes. */
  readonly onNoMemory?: (message: Buffer) => Promise<void>;
  /** Whether the pending messages may be waiting for one that has yet to be read. */
  readonly needsInput: () => boolean;
  /** Called every `connectionCheckMs`. */
  readonly onCheck: () => void;
  /** Called once, as soon as either side begins to close. The other may take seconds to agree. */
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
  /** The messages that have a turn at sending, or wait for one. */
  #senderCount = 0;
  /** Of the fragments that the kernel has yet to take. */
  #unsentLength = 0;
  /** Resolves when the kernel has all fragments so far, or the socket is closed. */
  #flushed: Promise<void> = Promise.resolve();
  /** When the kernel last took a fragment, or had taken all. */
  #progressMs = 0;
  #isCorked = false;
  /** A message waits for memory, or is being refused. Nothing else is read meanwhile. */
  #isOverdrawn = false;
  #isClosing = false;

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
      onEnd: () => this.#beginClosing(),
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
      this.#beginClosing();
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
   * Sends a text, or its pieces, as one message. Resolves when the kernel has it, or the socket is
   * closed, so that a caller keeps its charge for as long as the client does not read.
   */
  send(
    message: string | AsyncIterable<string>,
    onFragmentSent?: (length: number) => void,
  ): Promise<void> {
    if (typeof message !== 'string') return this.#sendInTurn(message, onFragmentSent);
    if (this.#senderCount > 0 || !this.#hasRoomFor(message)) return this.#sendInTurn([message]);
    this.#writeFragment(message, true);
    return this.#flushed;
  }

  /** Call it when `needsInput` may have become true, other than at the end of a message. */
  maybeResume(): void {
    if (this.#feed.isPaused) this.#account();
  }

  /** `reason` is cut to fit the frame. */
  close(code: number, reason: string): void {
    this.#socket.close(code, reason.replace(/[^ -~]/g, '?').slice(0, closeReasonCharactersMax));
    this.#beginClosing();
  }

  /** Logs an unexpected error, and closes the socket. */
  fail(error: unknown): void {
    const { id, server } = this.#request;
    server.services.onFault(id, error);
    this.close(closeCodes.internalError, `Internal error; the node's log has it under ${id}`);
  }

  #beginClosing(): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#handlers.onClose();
  }

  /** A long message keeps the others waiting, so it takes its turn once a fragment is ready. */
  async #sendInTurn(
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
        await this.#flushed;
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
    await this.#flushed;
  }

  async #takeTurn(): Promise<() => void> {
    const previous = this.#sent;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#sent = promise;
    this.#senderCount += 1;
    await previous;
    return () => {
      this.#senderCount -= 1;
      resolve();
    };
  }

  /** What is unsent is encrypted at once, and has one deadline, so there must be little of it. */
  #hasRoomFor(text: string): boolean {
    return this.#unsentLength + text.length <= responseSliceBytes;
  }

  async #write(text: string, fin: boolean): Promise<void> {
    if (!this.#hasRoomFor(text)) await this.#flushed;
    let rest = text.length > responseSliceBytes ? Buffer.from(text) : text;
    // Encrypting a long row at once would block the event loop.
    while (typeof rest !== 'string' && rest.length > 2 * responseSliceBytes && this.isOpen) {
      this.#writeFragment(rest.subarray(0, responseSliceBytes), false);
      await this.#flushed;
      await nextSlice(this.#request.state.user);
      rest = rest.subarray(responseSliceBytes);
    }
    this.#writeFragment(rest, fin);
  }

  #writeFragment(data: string | Buffer, fin: boolean): void {
    const { nowMs } = this.#request.server.services;
    const { length } = data;
    if (this.#unsentLength === 0) this.#progressMs = nowMs();
    this.#unsentLength += length;
    if (this.#pendingCount > 1) this.#corkForTurn();
    this.#flushed = new Promise((resolve) => {
      this.#socket.send(data, { fin, binary: false }, () => {
        this.#unsentLength -= length;
        this.#progressMs = nowMs();
        resolve();
      });
    });
  }

  /** The replies of one turn share a TLS record and a system call. */
  #corkForTurn(): void {
    if (this.#isCorked) return;
    const { socket } = this.#request;
    this.#isCorked = true;
    socket.cork();
    setImmediate(() => {
      this.#isCorked = false;
      socket.uncork();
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
    // `onMessage` follows, and charges the whole.
    const endsMessage = frame.isComplete && frame.isFinal && !frame.isControl;
    if (!endsMessage) this.#account();
  }

  async #onMessage(message: Buffer, isBinary: boolean): Promise<void> {
    if (isBinary) this.close(closeCodes.unsupportedData, 'Only text messages are accepted');
    const bytes = message.length + requestOverheadBytes;
    const chargedBytes = Math.min(this.#arriving.bytes, bytes);
    this.#arrivingBytes = 0;
    this.#pendingCount += 1;
    this.#pendingBytes += bytes;
    this.#account();
    const charge = new Charge(this.#request.server.services.memory, this.#request.state);
    try {
      if (!this.isOpen) return;
      charge.setInTransit(chargedBytes);
      if (this.#isRefusable(charge, bytes)) return await this.#refuse(message);
      const admitted = this.#admit(charge, bytes);
      if (admitted !== true && !((await admitted) && this.isOpen)) return;
      const served = this.#handlers.onMessage(message, charge);
      if (admitted !== true) this.maybeResume();
      await served;
    } catch (error) {
      this.fail(error);
    } finally {
      charge.end();
      this.#pendingCount -= 1;
      this.#pendingBytes -= bytes;
      this.#account();
    }
  }

  /** Whether input has no memory, but is so small that the socket need not close for it. */
  #isRefusable(charge: Charge, bytes: number): boolean {
    if (this.#handlers.onNoMemory === undefined || bytes > socketRefusableBytesMax) return false;
    return !charge.fits(bytes);
  }

  async #refuse(message: Buffer): Promise<void> {
    this.#isOverdrawn = true;
    this.#feed.pause();
    await this.#handlers.onNoMemory?.(message);
    this.#isOverdrawn = false;
  }

  /** Charges input to the user. If it is too much, closes the socket and gives false. */
  #admit(charge: Charge, bytes: number): Awaitable<boolean> {
    if (!this.#isAuthenticated) {
      const hasFewFrames = this.#anonymousFrames <= socketLoginFramesMax;
      if (hasFewFrames && this.#anonymousBytes <= pipelinedBytesMax) return true;
      this.close(closeCodes.policyViolation, 'Too much was sent before logging in');
      return false;
    }
    if (!charge.fits(bytes)) return this.#waitForMemory(charge, bytes);
    charge.setInTransit(bytes);
    return true;
  }

  /** As over HTTP, input waits in the kernel while a burst of large requests drains. */
  async #waitForMemory(charge: Charge, bytes: number): Promise<boolean> {
    this.#isOverdrawn = true;
    this.#feed.pause();
    const fits = await charge.receiveSoon(bytes);
    this.#isOverdrawn = false;
    if (fits) return true;
    this.close(closeCodes.tryAgainLater, noMemoryError().message);
    this.#feed.end();
    return false;
  }

  /** Stops reading while the socket holds much. */
  #account(): void {
    if (this.#isOverdrawn) return;
    const fits =
      this.#isRefusable(this.#arriving, this.#arrivingBytes) ||
      this.#admit(this.#arriving, this.#arrivingBytes);
    if (fits instanceof Promise) void fits.then((isCharged) => isCharged && this.#account());
    // One large request must not keep out the next, which may be what it waits for.
    const isFull = this.#isAuthenticated
      ? this.#pendingCount > 1 &&
        this.#pendingBytes > socketPendingBytesMax &&
        !this.#handlers.needsInput()
      : this.#pendingCount > 0;
    if (isFull || fits !== true) this.#feed.pause();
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
    const readDeadlineMs = this.#progressMs + readingTimeMs(this.#unsentLength);
    if (this.#unsentLength > 0 && now > readDeadlineMs) this.#socket.terminate();
    else if (!this.#isAuthenticated && now - state.startedMs > socketLoginMs)
      this.close(closeCodes.policyViolation, 'The client did not log in');
    else if (isArriving && now - this.#arrivingSinceMs > arrivalMsMax)
      this.close(closeCodes.policyViolation, 'A message took too long to arrive');
    else this.#handlers.onCheck();
  }
}
