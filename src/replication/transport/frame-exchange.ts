// Connections that carry one frame in each direction, as joins and introductions do.
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { describeExcess, dialTls } from '#security/tls/secure-context.ts';
import { FrameLink } from './frame-link.ts';

export type ExchangeResult =
  | { readonly kind: 'frame'; readonly frame: number; readonly payload: Buffer }
  /** `untrusted`: the certificate of the other end was not accepted. The socket is closed. */
  | { readonly kind: 'nothing' | 'untrusted'; readonly reason: string };

interface ExchangeLimits {
  readonly frameBytesMax: number;
  readonly timeoutMs: number;
}

/** Waits for the first frame, and ignores further data. Never rejects. */
export const readFrame = (socket: TLSSocket, limits: ExchangeLimits): Promise<ExchangeResult> => {
  const { promise, resolve } = Promise.withResolvers<ExchangeResult>();
  const fail = (reason: string, kind: 'nothing' | 'untrusted' = 'nothing'): void => {
    resolve({ kind, reason });
    socket.destroy();
  };
  socket.on('error', (error: NodeJS.ErrnoException) => {
    if (socket.authorizationError) fail(String(socket.authorizationError), 'untrusted');
    else fail(describeExcess(error) ?? error.code ?? error.message);
  });
  socket.once('close', () => fail('the connection closed without a response'));
  new FrameLink(socket, {
    frameBytesMax: limits.frameBytesMax,
    monotonicMs: () => performance.now(),
    onChunkEnd: () => undefined,
    onBroken: fail,
    onFrame: (frame, payload) => {
      resolve({ kind: 'frame', frame, payload });
      return false;
    },
  });
  return promise.finally(pauseTolerantTimeout(limits.timeoutMs, () => fail('timed out')));
};

/**
 * Connects, reads one frame and closes. `onConnected` may write a request, or return why the other
 * end is not trusted.
 */
export const exchangeFrames = async (
  options: ConnectionOptions,
  limits: ExchangeLimits,
  onConnected?: (socket: TLSSocket) => string | undefined,
): Promise<ExchangeResult> => {
  const socket = dialTls(options);
  let refusal: string | undefined;
  socket.once('secureConnect', () => {
    refusal = onConnected?.(socket);
    if (refusal !== undefined) socket.destroy();
  });
  const result = await readFrame(socket, limits);
  socket.destroy();
  return refusal === undefined ? result : { kind: 'untrusted', reason: refusal };
};
