// The hello that each side sends first, its validation, and the refusal frame. A hello does not
// authenticate: its name must match the certificate.
import {
  type ClusterId,
  clusterIdFrom,
  type NodeName,
  type StoreId,
  storeIdFrom,
} from '#base/identity/names.ts';
import { dataFormat } from '#base/version.ts';
import { type Ability, abilities } from '#protocol/abilities.ts';
import { HelloSchema, HelloVersionSchema, RefusalSchema } from '#protocol/generated/peer_pb.js';
import { type PeerRefusal, type RefusalCode, refusalCodes } from '#protocol/peer-refusal.ts';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { formerKeyPins } from '#security/tls/key-history.ts';
import type { AuthenticatedNode } from '#security/tls/peer-identity.ts';
import type { ConnectionKind } from './frame-kind.ts';
import { addressBytesMax, engineBytesMax, reasonBytesMax } from './limits.ts';
import type { Admission, PeerIdentity } from './transport.ts';
import {
  type Decoded,
  decodeError,
  requireNodeName,
  requirePrintableText,
  tryDecode,
} from './wire-fields.ts';

/** Version of everything that nodes exchange, log entries included. Peers must have the same. */
export const protocolVersion = 2;

/** A node's description of itself. */
export interface Hello {
  readonly version: number;
  readonly cluster: ClusterId;
  readonly name: NodeName;
  readonly storeId: StoreId;
  /** 16 random bytes in hexadecimal, chosen at process start. */
  readonly boot: string;
  readonly connection: ConnectionKind;
  readonly engine: string;
  /** host:port under which the node's peer port is reached; may be empty. */
  readonly address: string;
  /** An encoded KeyHistory, if the node has changed its key. */
  readonly keyHistory?: Uint8Array;
  /** What it understands. By default, all abilities of this release. */
  readonly abilities?: readonly Ability[];
}

const idBytes = 16;

/** In the order of ConnectionKind in peer.proto, which counts from 1. */
const connectionKinds: readonly ConnectionKind[] = ['heartbeat', 'bulk', 'snapshot'];

export const encodeHello = (hello: Hello): Buffer =>
  encodeProto(HelloSchema, {
    dataFormat,
    ...hello,
    abilities: (hello.abilities ?? abilities).join(' '),
    cluster: Buffer.from(hello.cluster, 'hex'),
    storeId: Buffer.from(hello.storeId, 'hex'),
    boot: Buffer.from(hello.boot, 'hex'),
    connection: connectionKinds.indexOf(hello.connection) + 1,
  });

const idOf = (bytes: Uint8Array): string => {
  if (bytes.length !== idBytes) throw decodeError(`an id of ${bytes.length} bytes, not ${idBytes}`);
  return bufferOf(bytes).toString('hex');
};

const abilitiesFrom = (names: string): readonly Ability[] => {
  const announced = new Set(names.split(' '));
  return abilities.filter((ability) => announced.has(ability));
};

/** Reads the version first, because another version may give the fields other types. */
export const decodeHello = (payload: Buffer): Decoded<Hello> =>
  tryDecode(() => {
    const { version } = decodeProto(HelloVersionSchema, payload);
    if (version !== protocolVersion) {
      throw decodeError(
        `the peer uses protocol version ${version}, but this node uses ${protocolVersion}; upgrade the older one`,
      );
    }
    const hello = decodeProto(HelloSchema, payload);
    const connection = connectionKinds[hello.connection - 1];
    if (connection === undefined) throw decodeError(`connection kind ${hello.connection}`);
    return {
      version,
      cluster: clusterIdFrom(idOf(hello.cluster)),
      name: requireNodeName(hello.name),
      storeId: storeIdFrom(idOf(hello.storeId)),
      boot: idOf(hello.boot),
      connection,
      engine: requirePrintableText(hello.engine, engineBytesMax),
      address: requirePrintableText(hello.address, addressBytesMax),
      abilities: abilitiesFrom(hello.abilities),
      ...(hello.keyHistory.length === 0 ? {} : { keyHistory: hello.keyHistory }),
    };
  });

/** Characters other than printable ASCII become `?`. */
export const encodeRefusal = (reason: string, code?: RefusalCode): Buffer =>
  encodeProto(RefusalSchema, {
    reason: reason.replace(/[^\x20-\x7e]/g, '?').slice(0, reasonBytesMax),
    code: code ?? '',
  });

export const decodeRefusal = (payload: Buffer): Decoded<PeerRefusal> =>
  tryDecode(() => {
    const { reason, code } = decodeProto(RefusalSchema, payload);
    return {
      reason: requirePrintableText(reason, reasonBytesMax),
      code: refusalCodes.find((known) => known === code),
    };
  });

export interface HelloContext {
  readonly cluster: ClusterId;
  readonly self: NodeName;
  readonly authenticated: AuthenticatedNode;
  /** What the connection was dialed for; undefined on the accepting side. */
  readonly dialedFor: ConnectionKind | undefined;
  readonly admit: (peer: PeerIdentity) => Admission;
}

export type HelloResult =
  | { readonly kind: 'admitted'; readonly peer: PeerIdentity; readonly connection: ConnectionKind }
  | ({ readonly kind: 'refused' } & PeerRefusal);

const refused = (reason: string): HelloResult => ({ kind: 'refused', reason });

/** Checks a hello against the certificate and the admission policy. */
export const checkHello = (hello: Hello, context: HelloContext): HelloResult => {
  const { authenticated } = context;
  if (hello.cluster !== context.cluster) return refused('other_cluster');
  if (hello.name !== authenticated.name) return refused('identity_mismatch');
  if (hello.name === context.self) return refused('own_name');
  if (context.dialedFor !== undefined && hello.connection !== context.dialedFor) {
    return refused('other_connection_kind');
  }
  const history = Buffer.from(hello.keyHistory ?? []);
  // Verified on demand: normally the key itself is on record.
  let formerPins: readonly string[] | undefined;
  const peer: PeerIdentity = {
    name: authenticated.name,
    keyPin: authenticated.keyPin,
    isSuccessorOf: (pin) => {
      formerPins ??= formerKeyPins(history, authenticated.name, authenticated.keyPin);
      return formerPins.includes(pin);
    },
    serial: authenticated.serial,
    issuer: authenticated.issuer,
    notAfterMs: authenticated.notAfterMs,
    storeId: hello.storeId,
    engine: hello.engine,
    address: hello.address,
    abilities: hello.abilities ?? abilities,
  };
  const admission = context.admit(peer);
  if (admission.kind === 'refused') return admission;
  return { kind: 'admitted', peer, connection: hello.connection };
};
