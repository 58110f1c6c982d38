// What the CLI and a local node exchange over the admin socket. Only the owner of the data
// directory can connect, so there is no further authentication.

import type { UserField } from '#base/identity/certificate-uri.ts';
import type { DeniedRecord, MemberRecord } from './member.ts';

/** Large enough for a 1 MiB auth file. */
export const adminFrameBytesMax = 4 * 1024 * 1024;

/** The socket's name in the data directory. */
export const adminSocketName = 'admin.sock';

/** One member as this node sees it. */
export interface AdminMember {
  readonly name: string;
  readonly role: 'voter' | 'learner' | 'read-replica';
  /** It is connected to this node, or is this node. */
  readonly up: boolean;
  /** Present if the member is on the deny list. */
  readonly denied?: boolean;
  readonly keyPin: string;
  /** host:port */
  readonly peerAddress: string;
  /** https://host:port */
  readonly apiUrl: string;
  /** Committed entries missing from its log. Reported only by the leader. */
  readonly entriesBehind?: number;
  /** Time since the last contact. Absent if the member is up or was never seen. */
  readonly silentMs?: number;
  /** Entries that it has yet to apply. Without the scope `cluster`, only the leader knows. */
  readonly lagEntries?: number;
  /** The time that it has spent on the next of them, if at least a second. */
  readonly applyingSeconds?: number;
  /** It reported its alarms. This and the next need the scope `cluster`. */
  readonly answered?: boolean;
  readonly alarms?: readonly string[];
}

export interface AdminStatus {
  readonly name: string;
  readonly cluster: string;
  readonly version: string;
  readonly role: 'follower' | 'candidate' | 'leader';
  readonly voter: boolean;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly leader: string;
  /** Whether /readyz would respond with 200. */
  readonly ready: boolean;
  /** The check of /readyz that fails, if any. */
  readonly notReadyReason?: string;
  /** Absent unless backups are configured. The lag is null without a recent report of a leader. */
  readonly archive?: { readonly archivedIndex: number; readonly lagSeconds: number | null };
  /** The disk of the data directory. */
  readonly disk: {
    readonly freeBytes: number;
    readonly totalBytes: number;
    /** Writes are refused with less free space than this. */
    readonly refusalBytes: number;
    /** With its WAL. Absent while the files are being replaced. */
    readonly databaseBytes?: number;
  };
  /** Messages of the active alarms. */
  readonly alarms?: readonly string[];
  readonly members: readonly AdminMember[];
}

/** The public half of a join token. */
export interface AdminGrant {
  readonly name: string;
  readonly publicKey: string;
  readonly readReplica: boolean;
}

/** The fields of a join token other than its seed. */
export interface AdminGrantResult {
  /** By this node's clock. */
  readonly expiresMs: number;
  /** host:port of the join listener. */
  readonly address: string;
}

/** A request for the certificates of a joining node whose token was verified. */
export interface SignRequest {
  readonly name: string;
  /** PKCS#10 in PEM, not yet validated. */
  readonly peerRequest: string;
  readonly httpsRequest: string;
  /** The key that the joining node proved it holds. The peer request must use it. */
  readonly keyPin: string;
  /** The host:port at which the joining node was reached. */
  readonly peerAddress: string;
  /** https://host:port; an unverified claim. */
  readonly apiUrl: string;
  /** The remote address, shown to the operator. */
  readonly from: string;
}

/** All in PEM. */
export interface SignedCertificates {
  readonly peerCertificate: string;
  readonly peerCa: string;
  readonly httpsCertificate: string;
  readonly clientCa: string;
}

/** What `stockade admit` serves to the node. */
export interface Signer {
  sign(request: SignRequest): Promise<SignedCertificates>;
}

/** Additions to and removals from the deny list. */
export interface AdminDeny {
  /** An entry includes the key pin if the certificate was available. */
  readonly deny: readonly Pick<DeniedRecord, 'name' | 'serial' | 'issuer' | 'keyPin'>[];
  readonly lift: readonly Pick<DeniedRecord, 'name' | 'serial' | 'issuer'>[];
  readonly reason: string;
}

export interface DenyContext {
  readonly denied: readonly DeniedRecord[];
  /** The users in force, as the text of an auth file. */
  readonly users: string;
  /** The node's `http.certificateUser`. */
  readonly certificateUser: UserField | undefined;
  /** Whether `http.clientCa` may have a CA that is not built in. */
  readonly trustsOtherCa: boolean;
}

/** The committed deny list, and the members that may not enforce it. */
export interface DenialsInForce {
  readonly denied: readonly DeniedRecord[];
  /** The members that have not confirmed the list. */
  readonly unconfirmed: readonly string[];
}

/** A joining node whose certificate the operator issued offline. */
export interface AdminOfflineJoin extends Omit<MemberRecord, 'keyPin'> {
  /** PEM. */
  readonly peerCertificate: string;
  readonly readReplica: boolean;
}

/** The cluster state that a joining node needs. */
export interface AdminOfflineJoinResult {
  readonly authFile: string;
  /** Encoded cluster record, base64. */
  readonly clusterRecord: string;
}

/** Exists in the data directory of a node that uses replicated users. */
export const replicatedUsersMarker = 'users.replicated';

export interface UsersChange {
  readonly text: string;
  /** The `usersDigest` of the users that were edited. Absent: replace them unconditionally. */
  readonly basedOn?: string;
}

export interface UsersChanged {
  /** Members that have not confirmed that they enforce the change. */
  readonly unconfirmed: readonly string[];
  /** Present if users were removed, whose certificates should now be denied. */
  readonly removal?: DenialsInForce & {
    readonly removed: readonly string[];
    readonly deniedBefore: readonly DeniedRecord[];
  };
}
