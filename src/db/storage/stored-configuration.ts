// Reads the last applied cluster configuration from the database.
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { decodeConfiguration, membershipFrom } from '#protocol/configuration-codec.ts';
import type { Membership } from '#raft/membership.ts';
import { configurationKey, type PositionStore } from './position.ts';

/** The Raft membership and the members' details. */
export interface StoredConfiguration {
  readonly membership: Membership;
  /** The encoded cluster record in base64, for other processes; empty before the first. */
  readonly clusterRecord: string;
}

const noConfiguration: StoredConfiguration = {
  membership: { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false },
  clusterRecord: '',
};

/**
 * The stored configuration; empty before the first configuration entry.
 *
 * @throws CodedError `bad_request` if it is malformed, as it may be in a received snapshot
 */
export const storedConfiguration = (store: PositionStore): StoredConfiguration => {
  const data = store.readValue(configurationKey);
  if (!(data instanceof Uint8Array)) return noConfiguration;
  const record = decodeConfiguration(data);
  decodeClusterRecord(record.context);
  return {
    membership: membershipFrom(record),
    clusterRecord: Buffer.from(record.context).toString('base64'),
  };
};
