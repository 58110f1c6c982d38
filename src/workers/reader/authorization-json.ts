// Authorization crosses the channel in forms that preserve every SQL text and name exactly.
// MessagePack would replace a lone surrogate, and drop a leading byte order mark.

import { deserialize, serialize } from 'node:v8';
import type { AuthorizeReply, AuthorizeRequest } from '#protocol/authorization.ts';

/** V8's format copies a text without scanning it. Replies are not trusted, so they are JSON. */
export const encodeRequest = (request: AuthorizeRequest) => ({
  textCount: request.texts.length,
  bytes: serialize(request),
});

export const decodeRequest: (bytes: Uint8Array) => AuthorizeRequest = deserialize;

/** Deduplicates results. A dump has one per row, each ten times the size of the row. */
export const encodeAuthorizations = ({ authorizations, ...rest }: AuthorizeReply): string => {
  const distinct = new Map<string, number>();
  const indexes = authorizations.map((authorization) => {
    const text = JSON.stringify(authorization);
    if (!distinct.has(text)) distinct.set(text, distinct.size);
    return distinct.get(text);
  });
  return `[${JSON.stringify(rest)},[${indexes.join()}],[${[...distinct.keys()].join()}]]`;
};

export const decodeAuthorizations = (json: string): AuthorizeReply => {
  const [rest, indexes, distinct] = JSON.parse(json) as [
    Omit<AuthorizeReply, 'authorizations'>,
    readonly number[],
    AuthorizeReply['authorizations'],
  ];
  return { ...rest, authorizations: indexes.flatMap((index) => distinct[index] ?? []) };
};
