// Encodes and decodes Raft configuration entries (configuration.proto). Their `context` is opaque
// here; see cluster-record-codec.ts.
import type { ConfigurationCodec, Membership } from '#raft/membership.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import { ConfigurationSchema } from './generated/configuration_pb.js';
import {
  checkFormat,
  decodeProto,
  encodeProto,
  formatVersion,
  malformedMessage,
  tooMany,
} from './protobuf.ts';

/** The maximum number of names in one list, as in the peer protocol. */
export const membersMax = 256;

/** The content of a configuration entry. */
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
  if (names.includes('')) throw malformedMessage('a member without a name');
};

const checkRecord = (record: ConfigurationRecord): void => {
  checkNames(record.voters);
  checkNames(record.votersOutgoing);
  checkNames(record.learners);
  checkNames(record.learnersNext);
};

/**
 * Encodes a configuration.
 * @throws CodedError `bad_request` for an empty name or more than `membersMax` names in a list
 */
export const encodeConfiguration = (record: ConfigurationRecord): Buffer => {
  checkRecord(record);
  return encodeProto(ConfigurationSchema, { ...record, format: formatVersion });
};

/**
 * Decodes a configuration. `context` is a view into `input`.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeConfiguration = (input: Uint8Array): ConfigurationRecord => {
  const { format, ...record } = decodeProto(ConfigurationSchema, input);
  checkFormat('configuration', format);
  checkRecord(record);
  return record;
};

interface PlainMembership {
  readonly voters: readonly string[];
  readonly votersOutgoing: readonly string[];
  readonly learners: readonly string[];
  readonly learnersNext: readonly string[];
  readonly autoLeave: boolean;
}

const ids = (names: readonly string[]): readonly NodeId[] => names.map(nodeId);

/** Converts names to Raft node IDs. */
export const membershipFrom = (plain: PlainMembership): Membership => ({
  voters: ids(plain.voters),
  votersOutgoing: ids(plain.votersOutgoing),
  learners: ids(plain.learners),
  learnersNext: ids(plain.learnersNext),
  autoLeave: plain.autoLeave,
});

/** The codec passed to the Raft core. */
export const configurationCodec: ConfigurationCodec = {
  encode: ({ membership, context }) => encodeConfiguration({ ...membership, context }),
  decode: (bytes) => {
    const { context, ...plain } = decodeConfiguration(bytes);
    return { membership: membershipFrom(plain), context };
  },
};
