// The messages of the join protocol (src/protocol/join.proto). Both sides treat input as untrusted.
import { hash } from 'node:crypto';
import { joinRequestBytesMax } from '#cluster/limits.ts';
import type * as Wire from '#protocol/generated/join_pb.js';
import {
  JoinOfferSchema,
  JoinRefusalSchema,
  JoinRequestSchema,
  JoinResponseSchema,
} from '#protocol/generated/join_pb.js';
import { checkFormat, decodeProto, encodeProto, formatVersion } from '#protocol/protobuf.ts';
import {
  type Decoded,
  requirePrintableText,
  tryDecode,
} from '#replication/transport/wire-fields.ts';

/** Frame kinds, in protocol order. */
export const joinFrame = { offer: 1, request: 2, response: 3, refusal: 4 } as const;

/** join.proto describes the fields. */
type Fields<Message> = Readonly<Omit<Message, 'format'>>;

/** The signed part of a join request. */
export type JoinClaim = Omit<JoinRequest, 'signature'>;

/** A claim and the proof that the token's holder made it on this connection. */
export type JoinRequest = Fields<Wire.JoinRequest>;

/** The certificates (PEM) and initial state for a new member. */
export type JoinResponse = Fields<Wire.JoinResponse>;

export type JoinRefusal = Fields<Wire.JoinRefusal>;

/** The label of the keying material that binds a proof to its connection (RFC 9266's idea). */
export const bindingLabel = 'stockade-join';
export const bindingBytes = 32;

const requirePrintable = (...texts: readonly string[]): void => {
  for (const text of texts) requirePrintableText(text, joinRequestBytesMax);
};

/** @param ca the peer CA as PEM, which the joining node compares with its token */
export const encodeOffer = (ca: string): Buffer =>
  encodeProto(JoinOfferSchema, { format: formatVersion, ca });

export const decodeOffer = (payload: Uint8Array): Decoded<string> =>
  tryDecode(() => {
    const { format, ca } = decodeProto(JoinOfferSchema, payload);
    checkFormat('join offer', format);
    return ca;
  });

export const encodeRequest = (request: JoinRequest): Buffer =>
  encodeProto(JoinRequestSchema, { format: formatVersion, ...request });

export const decodeRequest = (payload: Uint8Array): Decoded<JoinRequest> =>
  tryDecode(() => {
    const { format, ...request } = decodeProto(JoinRequestSchema, payload);
    checkFormat('join request', format);
    const { cluster, name, storeId, peerAddress, apiUrl } = request;
    requirePrintable(cluster, name, storeId, peerAddress, apiUrl);
    return request;
  });

export const encodeResponse = (response: JoinResponse): Buffer =>
  encodeProto(JoinResponseSchema, { format: formatVersion, ...response });

export const decodeResponse = (payload: Uint8Array): Decoded<JoinResponse> =>
  tryDecode(() => {
    const { format, ...response } = decodeProto(JoinResponseSchema, payload);
    checkFormat('join response', format);
    return response;
  });

/** A refusal is printed on the operator's terminal, so it holds no control characters. */
const toPrintable = (text: string): string => text.replace(/[^\x20-\x7e]/g, '?').slice(0, 1000);

export const encodeRefusal = ({ code, message, hint }: JoinRefusal): Buffer =>
  encodeProto(JoinRefusalSchema, {
    format: formatVersion,
    code: toPrintable(code),
    message: toPrintable(message),
    hint: toPrintable(hint),
  });

export const decodeRefusal = (payload: Uint8Array): Decoded<JoinRefusal> =>
  tryDecode(() => {
    const { format, code, message, hint } = decodeProto(JoinRefusalSchema, payload);
    checkFormat('join refusal', format);
    requirePrintable(code, message, hint);
    return { code, message, hint };
  });

const claimFields = (claim: JoinClaim): readonly (string | Uint8Array)[] => [
  claim.cluster,
  claim.name,
  claim.storeId,
  claim.peerAddress,
  claim.apiUrl,
  claim.peerRequest,
  claim.httpsRequest,
  claim.probe,
];

/**
 * The digest that the token's key signs. It covers the claim, the client's TLS key and the
 * connection's keying material, so a relayed signature is invalid on any other connection.
 */
export const joinProofDigest = (claim: JoinClaim, keyPin: string, binding: Uint8Array): Buffer =>
  hash(
    'sha512',
    Buffer.concat(
      [`${bindingLabel}/1`, ...claimFields(claim), keyPin, binding].flatMap((part) => {
        const bytes = typeof part === 'string' ? Buffer.from(part, 'utf8') : part;
        const length = Buffer.alloc(4);
        length.writeUInt32BE(bytes.length);
        return [length, bytes];
      }),
    ),
    'buffer',
  );
