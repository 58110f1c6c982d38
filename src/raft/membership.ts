// Cluster membership and its history in the log (dissertation 4).
import { invariant } from '#base/invariant.ts';
import type { LogIndex, NodeId } from './types.ts';

/**
 * A cluster configuration. `votersOutgoing` is non-empty only in a joint configuration, where
 * `voters` is the incoming half. Learners receive the log but do not vote. `learnersNext` are
 * outgoing voters that become learners when the joint configuration ends. All lists are sorted and
 * have no duplicates.
 */
export interface Membership {
  readonly voters: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly learnersNext: readonly NodeId[];
  /** Leave the joint configuration automatically once it is committed. */
  readonly autoLeave: boolean;
}

/** A change to one member. */
export interface MembershipChange {
  readonly kind: 'add-voter' | 'add-learner' | 'remove' | 'update';
  readonly node: NodeId;
}

/** The content of a configuration entry: the complete new membership. */
export interface ConfigurationEntry {
  readonly membership: Membership;
  /** Member details for the state machine, opaque to the core. */
  readonly context: Uint8Array;
}

/** Serializes configuration entries. `decode` throws on malformed input. */
export interface ConfigurationCodec {
  encode(entry: ConfigurationEntry): Uint8Array;
  decode(bytes: Uint8Array): ConfigurationEntry;
}

/** A membership and the index of its entry. */
export interface Configuration {
  readonly index: LogIndex;
  readonly membership: Membership;
}

/**
 * The configurations from the applied index (needed for snapshots) to the end of the log.
 *
 * A node uses the latest one, committed or not, and reverts if it is truncated (4.1). Activating on
 * apply instead would need an extra rule against elections under an outdated configuration.
 */
export interface MembershipHistory {
  /** The configuration in effect. */
  readonly latest: Configuration;
  /** The configuration in effect at `index`, which must be at least the applied index. */
  at(index: LogIndex): Configuration;
  /** The configurations from `index` on, oldest first. */
  since(index: LogIndex): readonly Configuration[];
  append(configuration: Configuration): void;
  truncateFrom(index: LogIndex): void;
  /** Drops configurations that were superseded at or before `index`. */
  dropBefore(index: LogIndex): void;
  /** Replaces the history with a snapshot's configuration. */
  restart(configuration: Configuration): void;
}

/** A history that begins with the configuration at the applied index. */
export const createMembershipHistory = (first: Configuration): MembershipHistory => {
  const history: Configuration[] = [first];

  const positionAt = (index: LogIndex): number => {
    const position = history.findLastIndex((configuration) => configuration.index <= index);
    invariant(position >= 0, 'the history covers every index from the applied index on');
    return position;
  };

  const entryAt = (position: number): Configuration => {
    const configuration = history.at(position);
    invariant(configuration !== undefined, 'there is always a configuration');
    return configuration;
  };

  return {
    get latest() {
      return entryAt(-1);
    },
    at: (index) => entryAt(positionAt(index)),
    since: (index) => history.slice(positionAt(index)),
    append(configuration) {
      invariant(configuration.index > entryAt(-1).index, 'configurations ascend in index');
      history.push(configuration);
    },
    truncateFrom(index) {
      while (entryAt(-1).index >= index) {
        history.pop();
        invariant(history.length > 0, 'the applied configuration is never truncated');
      }
    },
    dropBefore(index) {
      history.splice(0, positionAt(index));
    },
    restart(configuration) {
      history.length = 0;
      history.push(configuration);
    },
  };
};
