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

/** Undoes `setReading(socket, false)`, unless Node has meanwhile paused the socket itself. */
export const resumeReading = (socket: Socket): void =>
  setReading(socket, Reflect.get(socket, '_handle')?.reading === true);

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
  if (chunk === null) {
    setReading(this, false);
    // Disables `readStart` for good, or the HTTP server would call it when a response has drained.
    Reflect.set(Reflect.get(this, '_handle') ?? {}, 'readStart', () => 0);
  }
  return Socket.prototype.push.call(this, chunk, encoding);
}
