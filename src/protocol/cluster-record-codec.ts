// Encodes the cluster record (configuration.proto): members, join grants, denials and users.
import { membersMax } from './configuration-codec.ts';
import {
  ClusterRecordSchema,
  type ArchiveOrigin as OriginMessage,
} from './generated/configuration_pb.js';
import type { ArchiveOrigin, ClusterRecord, DeniedRecord } from './member.ts';
import {
  checkFormat,
  decodeProto,
  encodeProto,
  formatVersion,
  malformedMessage,
  tooMany,
} from './protobuf.ts';

/** Tokens are short-lived, so a few dozen are enough. */
export const grantsMax = 64;
/** Above this limit, `withoutMember` drops the oldest tombstones. */
export const tombstonesMax = 256;
/** An operator's denials are never dropped, so further ones are rejected. */
export const deniedMax = 512;

const checkNames = (items: readonly { readonly name: string }[], what: string, max: number) => {
  if (items.length > max) throw tooMany(what, max);
  if (items.some(({ name }) => name === ''))
    throw malformedMessage(`one of the ${what} has no name`);
};

/** A denial has either a name or a serial number, never both. */
const checkDenied = (denied: readonly DeniedRecord[]): void => {
  if (denied.length > deniedMax) throw tooMany('denials', deniedMax);
  if (denied.some(({ name, serial }) => (name === '') === (serial === ''))) {
    throw malformedMessage('a denial names a node or a certificate');
  }
};

const hasArchiveId = ({ cluster }: { readonly cluster: string }): boolean =>
  /^[0-9a-f]{8}$/.test(cluster);

const decodeOrigin = ({ predecessor, ...origin }: OriginMessage): ArchiveOrigin =>
  predecessor ? { ...origin, predecessor } : origin;

const checkRecord = ({ members, grants, tombstones, denied, origin }: ClusterRecord): void => {
  // It becomes part of file names.
  if (origin !== undefined && ![origin, origin.predecessor ?? origin].every(hasArchiveId)) {
    throw malformedMessage('the ID of an archive has 8 hexadecimal digits');
  }
  checkNames(members, 'members', membersMax);
  checkNames(grants, 'grants', grantsMax);
  checkNames(tombstones, 'tombstones', tombstonesMax);
  checkDenied(denied);
};

/**
 * Encodes a cluster record.
 * @throws CodedError `bad_request` for an empty name, an invalid denial or a list over its limit
 */
export const encodeClusterRecord = (record: ClusterRecord): Buffer => {
  checkRecord(record);
  return encodeProto(ClusterRecordSchema, { ...record, format: formatVersion });
};

/** @throws CodedError `bad_request` for malformed bytes, and as {@link encodeClusterRecord} does */
export const decodeClusterRecord = (input: Uint8Array): ClusterRecord => {
  const message = decodeProto(ClusterRecordSchema, input);
  checkFormat('cluster record', message.format);
  const record: ClusterRecord = {
    members: message.members.map(({ readReplica, ...member }) =>
      readReplica ? { ...member, readReplica } : member,
    ),
    grants: message.grants,
    tombstones: message.tombstones,
    denied: message.denied.map(({ keyPin, ...denial }) =>
      keyPin === '' ? denial : { ...denial, keyPin },
    ),
    ...(message.settings.length === 0 ? {} : { settings: Buffer.from(message.settings) }),
    ...(message.users === '' ? {} : { users: message.users }),
    ...(message.origin && { origin: decodeOrigin(message.origin) }),
    ...(message.dataFormat === 0 ? {} : { dataFormat: message.dataFormat }),
    ...(message.firstStoreId === '' ? {} : { firstStoreId: message.firstStoreId }),
    ...(message.joinSettings === '' ? {} : { joinSettings: message.joinSettings }),
  };
  checkRecord(record);
  return record;
};
