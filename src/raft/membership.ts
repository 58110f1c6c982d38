// Cluster membership and its history in the log (dissertation 4).
import { invariant } from '#invariant.ts';
import type { LogIndex, NodeId } from './types.ts';

/**
 * A configuration of the cluster. `voters` is the incoming majority; `votersOutgoing` is not empty
 * only while a joint configuration is in effect. Learners receive the log and count for nothing;
 * `learnersNext` are voters of the outgoing half that become learners when it is left.
 * All lists are sorted, without duplicates.
 */
export interface Membership {
  readonly voters: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly learnersNext: readonly NodeId[];
  /** Leave the joint configuration as soon as it is committed, without being asked. */
  readonly autoLeave: boolean;
}

/** One step of a change of configuration. */
export interface MembershipChange {
  readonly kind: 'add-voter' | 'add-learner' | 'remove' | 'update';
  readonly node: NodeId;
}

/** What a configuration entry holds: the whole membership that is in effect from it on. */
export interface ConfigurationEntry {
  readonly membership: Membership;
  /** Members' details for the state machine; the core passes it on unread. */
  readonly context: Uint8Array;
}

/** The bytes of configuration entries; `decode` throws for bytes that `encode` did not make. */
export interface ConfigurationCodec {
  encode(entry: ConfigurationEntry): Uint8Array;
  decode(bytes: Uint8Array): ConfigurationEntry;
}

/** A membership and the index of the entry that brought it. */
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
  /** The one in effect. */
  readonly latest: Configuration;
  /** The one in effect at `index`, which is not before the applied index. */
  at(index: LogIndex): Configuration;
  /** Those from the one at `index` to the latest, oldest first. */
  since(index: LogIndex): readonly Configuration[];
  append(configuration: Configuration): void;
  truncateFrom(index: LogIndex): void;
  /** Configurations that were replaced by the time of `index` are not needed any more. */
  forgetBefore(index: LogIndex): void;
  /** A snapshot brought its own; nothing before it is known. */
  restart(configuration: Configuration): void;
}

/** A history that begins with the configuration at the applied index. */
export const createMembershipHistory = (first: Configuration): MembershipHistory => {
  const history: Configuration[] = [first];

  const positionAt = (index: LogIndex): number => {
    const position = history.findLastIndex((configuration) => configuration.index <= index);
    invariant(position >= 0, 'the configuration at an index from the applied one on is known');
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
    forgetBefore(index) {
      history.splice(0, positionAt(index));
    },
    restart(configuration) {
      history.length = 0;
      history.push(configuration);
    },
  };
};
