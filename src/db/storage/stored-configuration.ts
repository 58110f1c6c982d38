// The database's copy of the cluster configuration, which data format 2 has and format 3 erases.
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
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

export const noConfiguration: StoredConfiguration = {
  membership: { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false },
  clusterRecord: '',
};

/**
 * The stored configuration; empty before the first configuration entry, and once it is erased.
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

/**
 * Overwrites the configuration, within a transaction. Earlier ones were overwritten when they were
 * replaced. A placeholder stays until the WAL is free of them too, so that a crash is noticed.
 */
export const overwriteConfiguration = (engine: Engine, store: PositionStore): void => {
  const rows = engine.prepare('SELECT name, value FROM _stockade_values').all(noBindings, true);
  // The whole table is cleared, because its pages may hold stale copies of the row.
  engine.execute('PRAGMA secure_delete = ON; DELETE FROM _stockade_values');
  engine.execute('PRAGMA secure_delete = OFF');
  for (const [name, value = null] of rows) {
    store.writeValue(String(name), name === configurationKey ? 0n : value);
  }
};

/** Removes the placeholder that {@link overwriteConfiguration} left, within a transaction. */
export const removePlaceholder = (engine: Engine): void =>
  engine.execute(`DELETE FROM _stockade_values WHERE name = '${configurationKey}'`);
