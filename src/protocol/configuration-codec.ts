// The bytes of configuration entries (configuration.proto); what their context holds is
// cluster-record-codec.ts's part. Consensus is handed these functions; names stay plain strings
// here.
import type { ConfigurationCodec, Membership } from '#raft/membership.ts';
import { type NodeId, nodeId } from '#raft/node-id.ts';
import { ConfigurationSchema } from './generated/configuration_pb.js';
import { bufferOf, decodeProto, encodeProto } from './protobuf.ts';
import { brokenMessage, checkFormat, formatVersion, tooMany } from './wire.ts';

/** Most names in one list, as in the peer protocol: a Raft group has a handful. */
export const membersMax = 256;

/** Who counts, as a configuration entry records it. */
export interface ConfigurationRecord {
  readonly voters: readonly string[];
  readonly votersOutgoing: readonly string[];
  readonly learners: readonly string[];
  readonly learnersNext: readonly string[];
  readonly autoLeave: boolean;
  /** An encoded cluster record; empty in an entry that only leaves a joint configuration. */
  readonly context: Uint8Array;
}

const checkNames = (names: readonly string[]): void => {
  if (names.length > membersMax) throw tooMany('members', membersMax);
  if (names.includes('')) throw brokenMessage('a member without a name');
};

const checkRecord = (record: ConfigurationRecord): void => {
  checkNames(record.voters);
  checkNames(record.votersOutgoing);
  checkNames(record.learners);
  checkNames(record.learnersNext);
};

/**
 * A configuration's bytes.
 *
 * @throws CodedError `bad_request` for an empty name or more than 256 names in a list
 */
export const encodeConfiguration = (record: ConfigurationRecord): Buffer => {
  checkRecord(record);
  return encodeProto(ConfigurationSchema, {
    ...record,
    format: formatVersion,
    voters: [...record.voters],
    votersOutgoing: [...record.votersOutgoing],
    learners: [...record.learners],
    learnersNext: [...record.learnersNext],
  });
};

/**
 * The configuration that `input` holds; `context` is a view into it.
 *
 * @throws CodedError `bad_request` for anything {@link encodeConfiguration} could not have made,
 *   unknown fields aside
 */
export const decodeConfiguration = (input: Uint8Array): ConfigurationRecord => {
  const { $typeName, format, context, ...membership } = decodeProto(ConfigurationSchema, input);
  checkFormat('configuration', format);
  const record = { ...membership, context: bufferOf(context) };
  checkRecord(record);
  return record;
};

// Configuration entries between the core's types and their bytes.

interface PlainMembership {
  readonly voters: readonly string[];
  readonly votersOutgoing: readonly string[];
  readonly learners: readonly string[];
  readonly learnersNext: readonly string[];
  readonly autoLeave: boolean;
}

const ids = (names: readonly string[]): readonly NodeId[] => names.map(nodeId);

/** A membership of plain names as the core wants it. */
export const membershipFrom = (plain: PlainMembership): Membership => ({
  voters: ids(plain.voters),
  votersOutgoing: ids(plain.votersOutgoing),
  learners: ids(plain.learners),
  learnersNext: ids(plain.learnersNext),
  autoLeave: plain.autoLeave,
});

/** What the core is handed to read and write configuration entries. */
export const configurationCodec: ConfigurationCodec = {
  encode: ({ membership, context }) => encodeConfiguration({ ...membership, context }),
  decode: (bytes) => {
    const { context, ...plain } = decodeConfiguration(bytes);
    return { membership: membershipFrom(plain), context };
  },
};
