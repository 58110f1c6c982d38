// Keeps text from a server, a store or a file from controlling the operator's terminal. Nearly any
// message can quote such text, so the standard streams escape it, and no command has to remember.

import { escapeForTerminal } from '#base/text/escape.ts';

const originalWrites = new Map<NodeJS.WriteStream, NodeJS.WriteStream['write']>();

/**
 * Makes a stream escape control characters, except line breaks and tabs. A string is always
 * escaped, because a pipe or a log often ends on a terminal too. Write data, such as a dump, as
 * bytes: those are escaped only if the stream is a terminal.
 */
export const escapeOutput = (stream: NodeJS.WriteStream): void => {
  const write = stream.write.bind(stream);
  // A character may be split between two chunks.
  const decoder = new TextDecoder();
  const escaped = (chunk: string | Uint8Array): string | Uint8Array => {
    if (typeof chunk === 'string') return escapeForTerminal(chunk, true);
    return stream.isTTY ? escapeForTerminal(decoder.decode(chunk, { stream: true }), true) : chunk;
  };
  originalWrites.set(stream, write);
  stream.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean =>
    Reflect.apply(write, stream, [escaped(chunk), ...rest]);
};

/** The same stream without escaping, for this program's own cursor movements and for readline. */
export const unescaped = (stream: NodeJS.WriteStream): NodeJS.WriteStream =>
  new Proxy(stream, {
    get: (_, key) => (key === 'write' && originalWrites.get(stream)) || Reflect.get(stream, key),
  });
