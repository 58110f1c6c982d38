// The settings and state that a node and its API servers exchange. The methods of each side are in
// node-service.ts and api-main.ts.

import type { Permission } from '#auth/principal.ts';
import type { QueueSettings } from '#config/settings.ts';
import type { LeaderView, NodeView } from '#http/backend.ts';
import type { UserField } from '#identity/certificate-uri.ts';

/** The settings of an API server. It reads its certificates and keys itself. */
export interface ApiServerStart extends UsersStart {
  readonly name: string;
  readonly version: string;
  readonly cluster: string;
  readonly dataDirectory: string;
  /** `cdc.enabled`. */
  readonly capturesChanges: boolean;
  readonly electionMs: number;
  readonly advertise: string;
  readonly peerAdvertise: string;
  readonly certificate: string;
  readonly key: string;
  readonly clientCa: string | undefined;
  /** The node waits for `cluster.bootstrapExpect`, and only reports its state. */
  readonly awaitsCluster?: boolean;
  readonly verifyClient: boolean;
  readonly certificateUser: UserField | undefined;
  readonly bodyBytesMax: number;
  readonly allowOrigins: readonly string[];
  readonly allowHosts: readonly string[];
  readonly proxyProtocolFrom: readonly string[];
  /** `compat.statusCodes`. */
  readonly alwaysUnauthorized: boolean;
  readonly queue: QueueSettings;
  readonly readers: number;
  readonly doubleQuotedStrings: boolean;
  readonly readMemoryBytes: number;
  readonly readTempBytes: number;
  readonly statementDeadlineMs: number;
  readonly slowStatementMs: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly logLevel: string;
  readonly logFormat: string;
}

/** The authentication settings of an API server. */
export interface UsersStart {
  /** The text of the auth file. */
  readonly authText: string;
  /** `compat.plaintextPasswords`. */
  readonly plaintextPasswords: boolean;
  /** Permissions allowed for the user `*`: `ready`, plus those in `insecure.anonymous`. */
  readonly anonymousPermissions: readonly Permission[];
  /** `audit.onFailure` is `refuse`. */
  readonly auditRefuses: boolean;
}

/** The part of the view that changes with every batch. */
export interface ViewPush extends Omit<NodeView, 'name' | 'leader'> {
  readonly leader: LeaderView | undefined;
  /** When the view was produced, by `machineMs`. It may have been delayed in the pipe. */
  readonly atMs: number;
  /** Reads must wait; see replication/catch-up.ts. */
  readonly catchingUp: boolean;
}

/** The new leader's name (empty: any voter), and how long to wait for the transfer. */
export interface StepDownRequest {
  readonly to: string;
  readonly waitMs: number;
}
