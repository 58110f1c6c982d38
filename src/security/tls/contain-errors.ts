// An exception in a socket's listener ends the process. That is right for a broken invariant in
// Raft, but before authentication it would let anyone who finds a bug stop a node.
import { type Server, Socket } from 'node:net';
import { messageOf } from '#base/errors.ts';

const plainEmit = Reflect.get(Socket.prototype, 'emit');
const label = 'internal error: ';

/** The reason for closing a connection whose listener threw, for the log. */
export const describeContainedError = (error: unknown): string => label + messageOf(error);

/**
 * Whether a line of a log reports such an error, which is a bug of ours. This is for the fuzzer,
 * which sees only the output of other processes. A server gets the code `internal_error`.
 */
export const mentionsContainedError = (text: string): boolean => text.includes(label);

/**
 * Passes what any listener of `socket` throws to `onError`, which must close the socket. That
 * includes Node's own listeners, and those that are added later.
 */
export const containErrors = (socket: Socket, onError: (error: unknown) => void): void => {
  socket.emit = (...event: readonly unknown[]): boolean => {
    try {
      return Reflect.apply(plainEmit, socket, event);
    } catch (error) {
      onError(error);
      return true;
    }
  };
};

/**
 * Passes what a listener of an HTTP server throws to `onError`, which must close the socket.
 * `containErrors` would miss these: the HTTP parser reads directly from a socket's handle, so
 * events such as 'request' do not run inside the socket's `emit`. If an event has no connection
 * that could be closed, its error is thrown as usual.
 */
export const containServerErrors = (
  server: Server,
  onError: (socket: Socket, error: unknown) => void,
): void => {
  server.emit = (...event: readonly unknown[]): boolean => {
    try {
      return Reflect.apply(plainEmit, server, event);
    } catch (error) {
      const socket = socketOfEvent(event);
      if (socket === undefined) throw error;
      onError(socket, error);
      return true;
    }
  };
};

/** An event passes either the socket itself, as 'clientError' does, or a request that has it. */
const socketOfEvent = (eventArguments: readonly unknown[]): Socket | undefined =>
  eventArguments
    .map((value) => Reflect.get(Object(value), 'socket') ?? value)
    .find((value) => value instanceof Socket);

/** Undoes `containErrors`, from the next event on. */
export const stopContainingErrors = (socket: Socket): void => {
  socket.emit = plainEmit;
};
