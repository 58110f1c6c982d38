// Encodes the cluster record (configuration.proto): members, join grants, denials and users.
import { membersMax } from './configuration-codec.ts';
import { ClusterRecordSchema } from './generated/configuration_pb.js';
import type { ClusterRecord, DeniedRecord } from './member.ts';
import { decodeProto, encodeProto } from './protobuf.ts';
import { brokenMessage, checkFormat, formatVersion, tooMany } from './wire.ts';

/** Grants in one record: a token lives for minutes, and nobody pastes more than a few dozen. */
export const grantsMax = 64;
/** Tombstones in one record: the oldest are dropped beyond it, by whoever adds one. */
export const tombstonesMax = 256;
/** Denials in one record: none is ever dropped, so the next one is refused. */
export const deniedMax = 512;

const checkNames = (items: readonly { readonly name: string }[], what: string, max: number) => {
  if (items.length > max) throw tooMany(what, max);
  if (items.some(({ name }) => name === '')) throw brokenMessage(`one of the ${what} has no name`);
};

/** Whoever wrote neither or both meant something that cannot be carried out. */
const checkDenied = (denied: readonly DeniedRecord[]): void => {
  if (denied.length > deniedMax) throw tooMany('denials', deniedMax);
  if (denied.some(({ name, serial }) => (name === '') === (serial === ''))) {
    throw brokenMessage('a denial names a node or a certificate');
  }
};

const checkRecord = ({ members, grants, tombstones, denied }: ClusterRecord): void => {
  checkNames(members, 'members', membersMax);
  checkNames(grants, 'grants', grantsMax);
  checkNames(tombstones, 'tombstones', tombstonesMax);
  checkDenied(denied);
};

/**
 * A cluster record's bytes.
 *
 * @throws CodedError `bad_request` for an empty name or more than 256 members, 64 grants, 256
 *   tombstones or 512 denials, or a denial of nothing
 */
export const encodeClusterRecord = (record: ClusterRecord): Buffer => {
  checkRecord(record);
  return encodeProto(ClusterRecordSchema, {
    ...record,
    format: formatVersion,
    members: [...record.members],
    grants: record.grants.map((grant) => ({
      ...grant,
      expiresMs: BigInt(grant.expiresMs),
      usedMs: BigInt(grant.usedMs),
    })),
    tombstones: [...record.tombstones],
    denied: record.denied.map((denial) => ({ ...denial, deniedMs: BigInt(denial.deniedMs) })),
  });
};

/** @throws CodedError `bad_request` for malformed bytes, and as {@link encodeClusterRecord} does */
export const decodeClusterRecord = (input: Uint8Array): ClusterRecord => {
  const message = decodeProto(ClusterRecordSchema, input);
  checkFormat('cluster record', message.format);
  const record: ClusterRecord = {
    members: message.members.map(({ $typeName, readReplica, ...member }) =>
      readReplica ? { ...member, readReplica } : member,
    ),
    grants: message.grants.map(({ $typeName, ...grant }) => ({
      ...grant,
      expiresMs: Number(grant.expiresMs),
      usedMs: Number(grant.usedMs),
    })),
    tombstones: message.tombstones.map(({ $typeName, ...tombstone }) => tombstone),
    denied: message.denied.map(({ $typeName, keyPin, ...denial }) => ({
      ...denial,
      deniedMs: Number(denial.deniedMs),
      ...(keyPin === '' ? {} : { keyPin }),
    })),
    ...(message.settings.length === 0 ? {} : { settings: Buffer.from(message.settings) }),
    ...(message.users === '' ? {} : { users: message.users }),
  };
  checkRecord(record);
  return record;
};
