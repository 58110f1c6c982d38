// Authorization crosses the channel in forms that preserve every SQL text and name exactly.
// MessagePack would replace a lone surrogate, and drop a leading byte order mark, so a reader would
// authorize another text than the one that the API server asked about.

import { deserialize, serialize } from 'node:v8';
import { messageTooLarge } from '#base/ipc/message-codec.ts';
import { countValues } from '#base/json/count-values.ts';
import { messageValuesMax, resultFrameBytesMax } from '#base/limits.ts';
import type {
  AuthorizationResult,
  AuthorizeReply,
  AuthorizeRequest,
} from '#protocol/authorization.ts';

/**
 * Uses V8's format, which copies a long text without scanning it. That format is not meant for
 * untrusted input, so replies are JSON. `textCount` is for the check of the reply.
 */
export const encodeAuthorizeRequest = (request: AuthorizeRequest) => ({
  textCount: request.texts.length,
  bytes: serialize(request),
});

export const decodeAuthorizeRequest: (bytes: Uint8Array) => AuthorizeRequest = deserialize;

/**
 * Returns the JSON array `[rest, indexes, distinct]`: the result for text `n` is
 * `distinct[indexes[n]]`, and `rest` has the reply's other fields. Equal results are sent once,
 * because a dump has one for each row, about ten times as large as the row.
 *
 * @throws CodedError `result_too_large` if the parent would not accept the reply
 */
export const encodeAuthorizations = ({ authorizations, ...rest }: AuthorizeReply): string => {
  const distinct = new Map<string, number>();
  const indexes = authorizations.map((authorization) => {
    const text = JSON.stringify(authorization);
    if (!distinct.has(text)) distinct.set(text, distinct.size);
    return distinct.get(text);
  });
  const distinctTexts = [...distinct.keys()];
  const json = `[${JSON.stringify(rest)},[${indexes.join()}],[${distinctTexts.join()}]]`;
  if (!hasFewValues(json) || !replacesLittle(authorizations)) throw messageTooLarge();
  return json;
};

/** Reverses `encodeAuthorizations`. The text must have passed `fitsAuthorizations`. */
export const decodeAuthorizations = (json: string): AuthorizeReply => {
  const [rest, indexes, distinct] = JSON.parse(json) as [
    Omit<AuthorizeReply, 'authorizations'>,
    readonly number[],
    AuthorizeReply['authorizations'],
  ];
  return { ...rest, authorizations: indexes.flatMap((index) => distinct[index] ?? []) };
};

/** With more values, a hijacked reader could exhaust the API server's heap. */
export const hasFewValues = (json: string): boolean =>
  json.length <= messageValuesMax || countValues(json, messageValuesMax) <= messageValuesMax;

/**
 * Whether the SQL that runs `instead` of the request's texts fits a frame. Many texts can refer
 * to one result, so a small reply could otherwise expand to a huge command.
 */
export const replacesLittle = (results: AuthorizeReply['authorizations']): boolean =>
  results.reduce((sum, one) => sum + replacementLengthOf(one), 0) <= resultFrameBytesMax;

const replacementLengthOf = (result: AuthorizationResult): number => {
  if (result.kind === 'refused') return 0;
  const rewritten = result.kind === 'allowed' ? result.rowidInsert?.text : undefined;
  return Math.max(result.instead?.length ?? 0, rewritten?.length ?? 0);
};
