// Controls whether the bytes of a TLS connection are read. Node moves them from the kernel to
// OpenSSL without running JavaScript, and `pause()` does not stop that, so this uses its handles.
import { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';

/** Starts or stops reading from the kernel. Does nothing if the socket is closed. */
export const setReading = (socket: Socket, isReading: boolean): void => {
  const handle = Reflect.get(socket, '_handle');
  if (isReading) handle?.readStart();
  else handle?.readStop();
};

const holdersBySocket = new WeakMap<Socket, Set<unknown>>();
const ignoreStart = (): number => 0;

/** Stops reading until every holder has called `releaseInput`. */
export const holdInput = (socket: Socket, holder: unknown): void => {
  const handle = Reflect.get(socket, '_handle');
  if (!handle) return;
  holdersBySocket.set(socket, (holdersBySocket.get(socket) ?? new Set()).add(holder));
  handle.readStop();
  // The HTTP server would otherwise start reading again, as when a response has drained.
  handle.readStart = ignoreStart;
};

/** Undoes `holdInput`. A socket that Node has meanwhile paused itself stays paused. */
export const releaseInput = (socket: Socket, holder: unknown): void => {
  const holders = holdersBySocket.get(socket);
  if (holders?.delete(holder) !== true || holders.size > 0) return;
  const handle = Reflect.get(socket, '_handle');
  if (!handle) return;
  handle.readStart = Object.getPrototypeOf(handle).readStart;
  if (handle.reading === true) handle.readStart();
};

/**
 * After a TLS error or a close_notify alert, OpenSSL takes no more input, but Node goes on reading
 * and buffers all that arrives. Without this, one connection could fill the memory.
 */
export const stopReadingAtEnd = (socket: TLSSocket): void => {
  socket.on('error', () => socket.destroy());
  // Node calls `push(null)` as soon as the input ends. The event 'end' would be too late: it waits
  // until all earlier data has been consumed.
  socket.push = pushUntilEnd;
};

function pushUntilEnd(this: Socket, chunk: unknown, encoding?: BufferEncoding): boolean {
  if (chunk === null) holdInput(this, 'the end of the input');
  return Socket.prototype.push.call(this, chunk, encoding);
}
