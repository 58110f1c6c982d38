// The messages of the socket for repeatable pipelines. Like a message of HTTP, each has a head and
// a body: one line of JSON, and the text after it. A malformed body thus fails only its own call,
// and a large reply can be cut anywhere. See "Repeating requests on a socket" in
// docs/reference/libsql.md.

import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { count } from '#base/json/shapes.ts';
import { validated } from '#http/plugins/schemas.ts';
import { type AttemptFields, keySchema, markSchema } from './repeatable.ts';

/** Not `/`, where a node of 1.7 accepts any handshake, and ignores its credential. */
export const callSocketPath = '/v3/socket';
export const callSubprotocol = 'stockade1';

/** Asks the client to start nothing more on this socket. */
export const retireMessage = '{"retire":true}\n';

/** Several times what the known members need. */
const headBytesMax = 1024;
const newline = 0x0a;

/** Without these members, no call could be told that its message is malformed. */
const envelope = Type.Object({
  id: Type.Integer({ minimum: 1, maximum: Number.MAX_SAFE_INTEGER }),
  abandon: Type.Optional(Type.Boolean()),
});

const callHead = Type.Object({
  key: keySchema,
  mark: Type.Optional(markSchema),
  repeat: Type.Optional(Type.Boolean()),
  attempt: Type.Optional(count()),
  timeout_ms: Type.Optional(count()),
});

export interface ClientMessage {
  readonly head: Type.Static<typeof envelope>;
  readonly body: Buffer;
}

/** Undefined unless the message begins with a head that has an ID. */
export const clientMessageFrom = (message: Buffer): ClientMessage | undefined => {
  const lineEnd = message.indexOf(newline);
  const headBytes = lineEnd < 0 ? message.length : lineEnd;
  if (headBytes > headBytesMax) return undefined;
  try {
    const head = validated(envelope, JSON.parse(message.toString('utf8', 0, headBytes)));
    return { head, body: message.subarray(headBytes + 1) };
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof CodedError) return undefined;
    throw error;
  }
};

/** @throws CodedError `bad_request` */
export const attemptFieldsFrom = ({ head }: ClientMessage): AttemptFields => {
  const { key, mark, repeat, attempt, timeout_ms: timeoutMs } = validated(callHead, head);
  return { key, mark, isRepeat: repeat === true, number: attempt, timeoutMs };
};

/** A part of a reply with status 200, unless the last part has another status. */
export const partMessage = (id: number, text: string): string => `{"id":${id}}\n${text}`;

/** The last part of a reply with status 200, which is usually all of it. */
export const successMessage = (id: number, mark: string | undefined, text: string): string =>
  `{"id":${id},"status":200${mark === undefined ? '' : `,"mark":"${mark}"`}}\n${text}`;

/** Replaces the earlier parts of the reply, if there are any. */
export const failureMessage = (
  id: number,
  head: { readonly status: number; readonly mark: string | undefined; readonly request_id: string },
  body: string,
): string => `${JSON.stringify({ id, ...head })}\n${body}`;
