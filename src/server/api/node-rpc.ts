// The IPC messages between a node and its API servers. Each `kind` must be unique in this file.

import type { AuditEvent } from '#audit/audit-event.ts';
import type { UsersReply } from '#auth/auth-file-watcher.ts';
import type { Permission } from '#auth/principal.ts';
import type { QueueSettings } from '#config/settings.ts';
import type { Applied, ErrorCode } from '#errors.ts';
import type {
  BackendProposal,
  LeaderView,
  NodeMetrics,
  NodeView,
  ReapReply,
  RunningQuery,
  SnapshotReply,
} from '#http/backend.ts';
import type { KillResult } from '#http/service/running-requests.ts';
import type { UserField } from '#identity/certificate-uri.ts';
import {
  bytesCodec,
  type ChannelCodec,
  type ChannelEvent,
  cloneCodec,
  emptyCodec,
  jsonCodec,
  type Method,
} from '#ipc/channel.ts';
import type {
  BackendRefusal,
  ClusterNode,
  DoneReply,
  ProposeReply,
  ReadIndexReply,
  ReportReply,
} from '#protocol/backend.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { noBytes } from '#protocol/protobuf.ts';
import { WireReader, WireWriter, wireType } from '#protocol/wire.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { CertificateExpiry } from '#tls/certificate-expiry.ts';
import type { TransactionReply, TransactionStep } from '#transactions/transactions.ts';

/** Shared by all encoders: the channel copies the bytes, and encoders do not nest. */
const scratch = new WireWriter();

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

/** The result of startup. An empty `code` means success. */
export interface ApiServerStarted {
  readonly code: ErrorCode | '';
  readonly message: string;
  readonly hint: string;
}

/** An encoded data request to forward to the leader. */
export interface ApiServerForward {
  readonly deadlineMs: number;
  readonly request: Uint8Array;
}

/** The leader's encoded ForwardReply, or a refusal. */
export type ApiServerForwarded =
  | { readonly kind: 'reply'; readonly bytes: Buffer }
  | BackendRefusal;

/** Fields 1 to 3 of a reply are reserved for a refusal. */
const writeRefusal = (out: WireWriter, refusal: BackendRefusal): void => {
  out.stringField(1, refusal.code);
  out.stringField(2, refusal.message);
  out.stringField(3, refusal.applied);
};

/** A partly decoded refusal. */
interface RefusalDraft {
  code: string;
  message: string;
  applied: string;
}

/** Decodes one field of a refusal. Returns false for any other tag. */
const readRefusal = (input: WireReader, tag: number, draft: RefusalDraft): boolean => {
  if (tag === 8 + wireType.bytes) draft.code = input.string();
  else if (tag === 16 + wireType.bytes) draft.message = input.string();
  else if (tag === 24 + wireType.bytes) draft.applied = input.string();
  else return false;
  return true;
};

const emptyRefusal = (): RefusalDraft => ({ code: '', message: '', applied: '' });

const refusalFrom = (draft: RefusalDraft): BackendRefusal => ({
  kind: 'refused',
  // The casts are safe because both processes run the same build.
  code: draft.code as ErrorCode,
  message: draft.message,
  applied: draft.applied as Applied,
});

const proposalCodec: ChannelCodec<BackendProposal> = {
  encode: (proposal) => {
    const out = scratch;
    out.varintField(1, proposal.render);
    out.varintField(2, (proposal.long ? 1 : 0) + (proposal.frees ? 2 : 0));
    out.varintField(3, roundUpMs(proposal.deadlineMs));
    out.varintField(4, roundUpMs(proposal.userTimeoutMs ?? 0));
    out.varintField(5, roundUpMs(proposal.dbTimeoutMs ?? 0));
    out.stringField(6, proposal.user);
    out.stringField(7, proposal.requestId);
    out.bytesField(8, proposal.command);
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    // Every field is present, in order.
    const next = (): WireReader => {
      input.tag();
      return input;
    };
    const render = next().varint();
    const flags = next().varint();
    return {
      render,
      long: (flags & 1) !== 0,
      frees: (flags & 2) !== 0,
      deadlineMs: next().varint(),
      userTimeoutMs: next().varint(),
      dbTimeoutMs: next().varint(),
      user: next().string(),
      requestId: next().string(),
      command: Buffer.from(next().bytes()),
    };
  },
};

const proposeReplyCodec: ChannelCodec<ProposeReply> = {
  encode: (reply) => {
    const out = scratch;
    if (reply.kind === 'refused') writeRefusal(out, reply);
    else {
      out.varintField(4, reply.index);
      out.bytesField(5, reply.outcome);
    }
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    const draft = emptyRefusal();
    let index = 0;
    let outcome: Buffer = noBytes;
    while (!input.done) {
      const tag = input.tag();
      if (readRefusal(input, tag, draft)) continue;
      if (tag === 32 + wireType.varint) index = input.varint();
      // No copy: the response is built from it immediately.
      else if (tag === 40 + wireType.bytes) outcome = input.bytes();
      else input.skip(tag);
    }
    return draft.code === '' ? { kind: 'outcome', index, outcome } : refusalFrom(draft);
  },
};

const readIndexReplyCodec: ChannelCodec<ReadIndexReply> = {
  encode: (reply) => {
    const out = scratch;
    if (reply.kind === 'refused') writeRefusal(out, reply);
    else out.varintField(4, reply.index);
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    const draft = emptyRefusal();
    let index = 0;
    while (!input.done) {
      const tag = input.tag();
      if (readRefusal(input, tag, draft)) continue;
      if (tag === 32 + wireType.varint) index = input.varint();
      else input.skip(tag);
    }
    return draft.code === '' ? { kind: 'index', index } : refusalFrom(draft);
  },
};

const forwardCodec: ChannelCodec<ApiServerForward> = {
  encode: (forward) => {
    const out = scratch;
    out.varintField(1, forward.deadlineMs);
    out.bytesField(2, forward.request);
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    let deadlineMs = 0;
    let request: Buffer = noBytes;
    while (!input.done) {
      const tag = input.tag();
      if (tag === 8 + wireType.varint) deadlineMs = input.varint();
      else if (tag === 16 + wireType.bytes) request = Buffer.from(input.bytes());
      else input.skip(tag);
    }
    return { deadlineMs, request };
  },
};

const forwardedCodec: ChannelCodec<ApiServerForwarded> = {
  encode: (reply) => {
    const out = scratch;
    if (reply.kind === 'refused') writeRefusal(out, reply);
    else out.bytesField(4, reply.bytes);
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    const draft = emptyRefusal();
    let reply: Buffer = noBytes;
    while (!input.done) {
      const tag = input.tag();
      if (readRefusal(input, tag, draft)) continue;
      if (tag === 32 + wireType.bytes) reply = Buffer.from(input.bytes());
      else input.skip(tag);
    }
    return draft.code === '' ? { kind: 'reply', bytes: reply } : refusalFrom(draft);
  },
};

const roles: readonly NodeView['role'][] = ['follower', 'candidate', 'leader'];

/** The part of the view that changes with every batch. */
export interface ViewPush extends Omit<NodeView, 'name' | 'leader'> {
  readonly leader: LeaderView | undefined;
  /** When the view was produced, by `machineMs`. It may have been delayed in the pipe. */
  readonly atMs: number;
  /** Reads must wait; see replication/catch-up.ts. */
  readonly catchingUp: boolean;
}

const roundUpMs = (ms: number): number => Math.min(Math.ceil(ms), 0xffff_ffff);

const viewCodec: ChannelCodec<ViewPush> = {
  encode: (view) => {
    const out = scratch;
    out.varintField(1, roles.indexOf(view.role));
    const { voter, ready, quarantined, catchingUp } = view;
    out.varintField(
      2,
      (voter ? 1 : 0) + (ready ? 2 : 0) + (quarantined ? 4 : 0) + (catchingUp ? 8 : 0),
    );
    out.varintField(3, view.term);
    out.varintField(4, view.commitIndex);
    out.varintField(5, view.appliedIndex);
    out.varintField(6, view.schemaIndex);
    out.varintField(7, roundUpMs(view.leaderContactMs));
    if (view.leader !== undefined) {
      out.stringField(8, view.leader.name);
      out.stringField(9, view.leader.apiUrl);
      out.stringField(10, view.leader.peerAddress);
    }
    out.varintField(11, view.generation);
    out.varintField(12, roundUpMs(view.dataAgeMs));
    out.varintField(13, view.inheritedIndex);
    out.varintField(14, Math.floor(view.atMs));
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    const numbers = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    const texts = ['', '', ''];
    while (!input.done) {
      const tag = input.tag();
      const field = Math.floor(tag / 8);
      if (tag % 8 === wireType.varint && field <= 14) numbers[field] = input.varint();
      else if (tag % 8 === wireType.bytes && field <= 10) texts[field - 8] = input.string();
      else input.skip(tag);
    }
    const [, role = 0, flags = 0, term = 0, commitIndex = 0, appliedIndex = 0] = numbers;
    const [name = '', apiUrl = '', peerAddress = ''] = texts;
    return {
      role: roles[role] ?? 'follower',
      voter: (flags & 1) !== 0,
      ready: (flags & 2) !== 0,
      quarantined: (flags & 4) !== 0,
      catchingUp: (flags & 8) !== 0,
      term,
      commitIndex,
      appliedIndex,
      schemaIndex: numbers[6] ?? 0,
      leaderContactMs: numbers[7] ?? 0,
      leader: name === '' ? undefined : { name, apiUrl, peerAddress },
      generation: numbers[11] ?? 0,
      dataAgeMs: numbers[12] ?? 0,
      inheritedIndex: numbers[13] ?? 0,
      atMs: numbers[14] ?? 0,
    };
  },
};

/** Node to API server: start with these settings. Replies once it listens, or has failed. */
export const startApiServer: Method<ApiServerStart, ApiServerStarted> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Node to API server: the state of the node, with every batch and every 20 ms. */
export const pushView: ChannelEvent<ViewPush> = { kind: 2, value: viewCodec };

/** Node to API server: the deny list, at startup and on every change. */
export const pushDenied: ChannelEvent<readonly DeniedRecord[]> = { kind: 7, value: jsonCodec() };

/** Node to API server: peer certificate expiry times, at startup and after a reload. */
export const pushCertificates: ChannelEvent<readonly CertificateExpiry[]> = {
  kind: 8,
  value: jsonCodec(),
};

/** Node to API server: serve a follower's encoded ForwardRequest; returns a ForwardReply. */
export const serveForwarded: Method<Uint8Array, Uint8Array> = {
  kind: 3,
  request: bytesCodec,
  reply: bytesCodec,
};

/** Node to API server: liveness check. */
export const pingApiServer: Method<undefined, undefined> = {
  kind: 23,
  request: emptyCodec,
  reply: emptyCodec,
};

/** Node to API server: refuse new requests, finish running ones, then reply. */
export const drainApiServer: Method<{ readonly graceMs: number }, undefined> = {
  kind: 4,
  request: jsonCodec(),
  reply: emptyCodec,
};

/** Node to API server: reload certificates and report what changed. */
export const reloadApiServer: Method<undefined, { readonly report: string }> = {
  kind: 5,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Node to API server: collect its metrics. */
export const sampleApiServer: Method<undefined, readonly Sample[]> = {
  kind: 6,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: replicate a command. */
export const propose: Method<BackendProposal, ProposeReply> = {
  kind: 10,
  request: proposalCodec,
  reply: proposeReplyCodec,
};

/** API server to node: a step of an interactive transaction. */
export const transact: Method<TransactionStep, TransactionReply> = {
  kind: 60,
  request: cloneCodec(),
  reply: cloneCodec(),
};

/** API server to node: the index that must be applied before a read. */
export const readIndex: Method<{ readonly kind: 'linearizable' | 'strong' }, ReadIndexReply> = {
  kind: 11,
  request: {
    encode: ({ kind }) => Buffer.from([kind === 'strong' ? 1 : 0]),
    decode: (bytes) => ({ kind: bytes[0] === 1 ? 'strong' : 'linearizable' }),
  },
  reply: readIndexReplyCodec,
};

/** API server to node: pass a data request to the leader. */
export const forward: Method<ApiServerForward, ApiServerForwarded> = {
  kind: 12,
  request: forwardCodec,
  reply: forwardedCodec,
};

// Cluster status and administration.

/** API server to node: probe all members. */
export const probeNodes: Method<
  { readonly replicas: boolean; readonly timeoutMs: number },
  readonly ClusterNode[]
> = { kind: 13, request: jsonCodec(), reply: jsonCodec() };

/** API server to node: its part of /status. */
export const nodeStatus: Method<undefined, Record<string, unknown>> = {
  kind: 14,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** The new leader's name (empty: any voter), and how long to wait for the transfer. */
export interface StepDownRequest {
  readonly to: string;
  readonly waitMs: number;
}

/** API server to node: transfer leadership. */
export const stepDown: Method<StepDownRequest, DoneReply> = {
  kind: 15,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Jobs whose concurrency is limited per node. */
export type PermitKind = 'backup' | 'load';

/** API server to node: acquire a permit. */
export const acquirePermit: Method<{ readonly kind: PermitKind }, { readonly granted: boolean }> = {
  kind: 17,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: release a permit. */
export const releasePermit: ChannelEvent<{ readonly kind: PermitKind }> = {
  kind: 18,
  value: jsonCodec(),
};

/** API server to node: sync the database and compact the log. */
export const takeSnapshot: Method<{ readonly trailing: number }, SnapshotReply> = {
  kind: 19,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: remove a member. */
export const removeMember: Method<{ readonly name: string }, DoneReply> = {
  kind: 21,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: delete unused files. */
export const reapDisk: Method<undefined, ReapReply> = {
  kind: 22,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: collect the metrics of all processes. */
export const nodeMetrics: Method<undefined, NodeMetrics> = {
  kind: 16,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: compare replicas. `check` starts a content check and waits `waitMs`. */
export const consistencyReport: Method<
  { readonly check: boolean; readonly waitMs: number },
  ReportReply
> = { kind: 30, request: jsonCodec(), reply: jsonCodec() };

// Running requests.

/** API server to node: list the requests of all API servers. */
export const listQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 50,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: kill a request. */
export const killQuery: Method<{ readonly id: string }, DoneReply> = {
  kind: 51,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Node to API server: list its requests. */
export const apiServerQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 52,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Node to API server: kill a request if it is running there. */
export const killInApiServer: Method<{ readonly id: string }, KillResult> = {
  kind: 53,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: the client of a forwarded query has disconnected. */
export const abandonQuery: ChannelEvent<{ readonly id: string }> = { kind: 54, value: jsonCodec() };

// Users and auditing.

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

/** Node to API server: replace all users atomically with those of this auth file. */
export const replaceUsers: Method<{ readonly text: string }, UsersReply> = {
  kind: 40,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: write an audit record. Replies when it is durable. */
export const recordAudit: Method<AuditEvent, { readonly durable: boolean }> = {
  kind: 42,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: read the auth file again, for all API servers. */
export const reloadAuthFile: Method<{ readonly requestId: string }, UsersReply> = {
  kind: 41,
  request: jsonCodec(),
  reply: jsonCodec(),
};
