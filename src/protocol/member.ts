// The cluster record: replicated state about members, join grants and denials. It is stored in the
// context of configuration entries, which is opaque to Raft.

export interface MemberRecord {
  readonly name: string;
  readonly storeId: string;
  /** SHA-256 of the public key of the node's certificate (SPKI), lower-case hexadecimal. */
  readonly keyPin: string;
  /** host:port of the peer port. */
  readonly peerAddress: string;
  /** https://host:port of the API. */
  readonly apiUrl: string;
  /** A learner that is not promoted automatically. */
  readonly readReplica?: boolean;
}

/** Permission to join once under one name: the public part of a join token. */
export interface GrantRecord {
  readonly name: string;
  /** Ed25519 public key, 32 bytes in lower-case hexadecimal. */
  readonly publicKey: string;
  /** Milliseconds since 1970, by the leader's clock. */
  readonly expiresMs: number;
  readonly readReplica: boolean;
  /** When the grant was used, in milliseconds since 1970, or 0 if unused. */
  readonly usedMs: number;
  /** The ip:port that used it, reported if it is presented again. */
  readonly usedFrom: string;
}

/** A removed member. Its store ID and key are rejected from then on. */
export interface TombstoneRecord {
  readonly name: string;
  readonly storeId: string;
  readonly keyPin: string;
}

/** A deny-list entry for a node, a user or a certificate. It never expires and needs no CA key. */
export interface DeniedRecord {
  /**
   * Denies all certificates of this node or, as `user:NAME`, those of a user that were issued up to
   * `deniedMs`. Empty if `serial` is set.
   */
  readonly name: string;
  /** Upper-case hexadecimal without leading zeros; empty if `name` is set. */
  readonly serial: string;
  /**
   * Key identifier of the authority that signed the certificate, lower-case; empty: any. For a user
   * it is empty or {@link removalMark}.
   */
  readonly issuer: string;
  /** When it was added, in milliseconds since 1970 by the foremost clock of the voters. */
  readonly deniedMs: number;
  /** The key pin of the member that held the certificate, if known. */
  readonly keyPin?: string;
  /** Shown in the list and sent to the denied node. */
  readonly reason: string;
}

const userPrefix = 'user:';

/** The `name` of a user's deny-list entry. No node can have such a name. */
export const userDenialName = (user: string): string => userPrefix + user;

export const isUserDenial = ({ name }: Pick<DeniedRecord, 'name'>): boolean =>
  name.startsWith(userPrefix);

/** The `issuer` of a deny-list entry that the removal of a user has added. */
export const removalMark = 'removal';

/** An entry in a backup store. */
export interface ArchivePosition {
  readonly cluster: string;
  readonly timeline: number;
  readonly index: number;
}

/** How a cluster that was created with `backup.auto.rebuild` appears in its store. */
export interface ArchiveOrigin {
  /** The ID in the names of its objects: 8 random hexadecimal digits. */
  readonly cluster: string;
  /** The state that it began with. Absent if the store was empty. */
  readonly predecessor?: ArchivePosition;
  /** The store has no backup of it yet, so it accepts no writes. */
  readonly isStarting: boolean;
}

export interface ClusterRecord {
  readonly members: readonly MemberRecord[];
  /** Encoded settings that all nodes share; the database reads them. */
  readonly settings?: Uint8Array;
  readonly grants: readonly GrantRecord[];
  readonly tombstones: readonly TombstoneRecord[];
  readonly denied: readonly DeniedRecord[];
  /** The replicated users, as the text of an auth file. Absent: each node uses its own file. */
  readonly users?: string;
  readonly origin?: ArchiveOrigin;
  /** The data format that all members switch to. Absent: the oldest. */
  readonly dataFormat?: number;
  /** Read it with {@link firstStoreIdOf}. */
  readonly firstStoreId?: string;
  /** Only in the copy that a joining voter gets: `JoinSettings` as JSON. */
  readonly joinSettings?: string;
}

/**
 * A random value that stays the same for the life of a cluster. Unlike the ID in the certificates,
 * it differs in a cluster that is created again. It is stored only once the members change, so
 * that clusters of earlier releases have one too. A recovery takes it from the survivors again.
 * Empty before the first configuration entry.
 */
export const firstStoreIdOf = ({ firstStoreId, members }: ClusterRecord): string =>
  firstStoreId ?? members[0]?.storeId ?? '';

/** The record before the first configuration entry. */
export const noClusterRecord: ClusterRecord = {
  members: [],
  grants: [],
  tombstones: [],
  denied: [],
};
