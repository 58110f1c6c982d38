// What the node and its API servers say to each other.
import type { AuditEvent } from '#audit/audit-event.ts';
import type { UsersReply } from '#auth/auth-file-watcher.ts';
import type { Permission } from '#auth/principal.ts';
import type { Applied, ErrorCode } from '#errors.ts';
import type {
  BackendProposal,
  LeaderView,
  NodeNumbers,
  NodeView,
  ReapReply,
  RunningQuery,
  SnapshotReply,
} from '#http/backend.ts';
import type { QueueSettings } from '#http/queue/write-queue.ts';
import type { KillResult } from '#http/service/running-requests.ts';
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
import { noBytes, WireReader, WireWriter, wireType } from '#protocol/wire.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { CertificateExpiry } from '#tls/certificate-expiry.ts';
import type { TransactionReply, TransactionStep } from '#transactions/transactions.ts';

/** One writer for all: the link copies what it is lent, and no encoding calls another one. */
const scratch = new WireWriter();

/** What an API server needs to serve. It reads certificates and keys by itself. */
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
  readonly bodyBytesMax: number;
  readonly allowOrigins: readonly string[];
  readonly allowHosts: readonly string[];
  readonly proxyProtocolFrom: readonly string[];
  /** `compat.statusCodes`. */
  readonly alwaysUnauthorized: boolean;
  readonly queue: QueueSettings;
  readonly readers: number;
  readonly doubleQuotedStrings: boolean;
  readonly statementDeadlineMs: number;
  readonly slowStatementMs: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly logLevel: string;
  readonly logFormat: string;
}

/** Whether an API server serves; an empty `code` means it does. */
export interface ApiServerStarted {
  readonly code: ErrorCode | '';
  readonly message: string;
  readonly hint: string;
}

/** A data request on its way to the leader, encoded already. */
export interface ApiServerForward {
  readonly deadlineMs: number;
  readonly request: Uint8Array;
}

/** What came back from the leader: an encoded ForwardReply, or why not. */
export type ApiServerForwarded =
  | { readonly kind: 'reply'; readonly bytes: Buffer }
  | BackendRefusal;

/** Writes a refusal as fields 1 to 3, with which every reply begins that may be one. */
const refusalFields = (out: WireWriter, refusal: BackendRefusal): void => {
  out.stringField(1, refusal.code);
  out.stringField(2, refusal.message);
  out.stringField(3, refusal.applied);
};

/** A refusal's fields while they are read. */
interface RefusalDraft {
  code: string;
  message: string;
  applied: string;
}

/** Reads one of a refusal's fields; false when the tag is another one. */
const readRefusal = (input: WireReader, tag: number, draft: RefusalDraft): boolean => {
  if (tag === 8 + wireType.bytes) draft.code = input.string();
  else if (tag === 16 + wireType.bytes) draft.message = input.string();
  else if (tag === 24 + wireType.bytes) draft.applied = input.string();
  else return false;
  return true;
};

/** None so far. */
const emptyRefusal = (): RefusalDraft => ({ code: '', message: '', applied: '' });

/** The refusal that was read. */
const refusalFrom = (draft: RefusalDraft): BackendRefusal => ({
  kind: 'refused',
  // Both ends are of one version: what the node encoded is of these types.
  code: draft.code as ErrorCode,
  message: draft.message,
  applied: draft.applied as Applied,
});

const proposalCodec: ChannelCodec<BackendProposal> = {
  encode: (proposal) => {
    const out = scratch;
    out.varintField(1, proposal.render);
    out.varintField(2, (proposal.long ? 1 : 0) + (proposal.frees ? 2 : 0));
    out.varintField(3, wholeMs(proposal.deadlineMs));
    out.varintField(4, wholeMs(proposal.userTimeoutMs ?? 0));
    out.varintField(5, wholeMs(proposal.dbTimeoutMs ?? 0));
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
    if (reply.kind === 'refused') refusalFields(out, reply);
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
      // Not a copy: the answer is made of it at once.
      else if (tag === 40 + wireType.bytes) outcome = input.bytes();
      else input.skip(tag);
    }
    return draft.code === '' ? { kind: 'outcome', index, outcome } : refusalFrom(draft);
  },
};

const readIndexReplyCodec: ChannelCodec<ReadIndexReply> = {
  encode: (reply) => {
    const out = scratch;
    if (reply.kind === 'refused') refusalFields(out, reply);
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
    if (reply.kind === 'refused') refusalFields(out, reply);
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
  /** When it was true, by `machineMs`: it may have lain in the pipe through a pause. */
  readonly atMs: number;
  /** Reads wait; see visibility/catch-up.ts. */
  readonly catchingUp: boolean;
}

const wholeMs = (ms: number): number => Math.min(Math.ceil(ms), 0xffff_ffff);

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
    out.varintField(7, wholeMs(view.leaderContactMs));
    if (view.leader !== undefined) {
      out.stringField(8, view.leader.name);
      out.stringField(9, view.leader.apiUrl);
      out.stringField(10, view.leader.peerAddress);
    }
    out.varintField(11, view.generation);
    out.varintField(12, wholeMs(view.dataAgeMs));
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
      const at = Math.floor(tag / 8);
      if (tag % 8 === wireType.varint && at <= 14) numbers[at] = input.varint();
      else if (tag % 8 === wireType.bytes && at <= 10) texts[at - 8] = input.string();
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

/**
 * Node to API server: settings; the answer comes when the API server can take the listening handle.
 */
export const startApiServer: Method<ApiServerStart, ApiServerStarted> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Node to API server: the state of the node, with every batch and every 20 ms. */
export const pushView: ChannelEvent<ViewPush> = { kind: 2, value: viewCodec };

/** Node to API server: whom the cluster shuts out; at the start and whenever it changes. */
export const pushDenied: ChannelEvent<readonly DeniedRecord[]> = { kind: 7, value: jsonCodec() };

/** Node to API server: when the node's own certificates end; at the start and after a reload. */
export const pushCertificates: ChannelEvent<readonly CertificateExpiry[]> = {
  kind: 8,
  value: jsonCodec(),
};

/**
 * Node to API server: a follower's request to answer; an encoded ForwardRequest and ForwardReply.
 */
export const serveForwarded: Method<Uint8Array, Uint8Array> = {
  kind: 3,
  request: bytesCodec,
  reply: bytesCodec,
};

/** Node to API server: answer, if you can. */
export const pingApiServer: Method<undefined, undefined> = {
  kind: 23,
  request: emptyCodec,
  reply: emptyCodec,
};

/** Node to API server: take no new requests, finish the running ones, then answer. */
export const drainApiServer: Method<undefined, undefined> = {
  kind: 4,
  request: emptyCodec,
  reply: emptyCodec,
};

/** Node to API server: read certificates again; the answer says what changed. */
export const reloadApiServer: Method<undefined, { readonly report: string }> = {
  kind: 5,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Node to API server: what the API server has counted. */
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

/** API server to node: from which index on a read is allowed. */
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

// What API servers ask their node now and then: how the cluster is, administration, and leave for
// work of which a node does little at once. Kinds of messages are shared with
// api-server-channel.ts: 13 to 18 and from 21 on are here.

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

/** A wish for another leader: a node's name, empty for any, and how long to wait for it. */
export interface StepDownRequest {
  readonly to: string;
  readonly waitMs: number;
}

/** API server to node: hand leadership over. */
export const stepDown: Method<StepDownRequest, DoneReply> = {
  kind: 15,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Work of which a node does little at once. */
export type WorkKind = 'backup' | 'load';

/** API server to node: may one more begin? */
export const beginWork: Method<{ readonly kind: WorkKind }, { readonly granted: boolean }> = {
  kind: 17,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: one that was granted is over. */
export const endWork: ChannelEvent<{ readonly kind: WorkKind }> = { kind: 18, value: jsonCodec() };

/** API server to node: make what is applied durable, trim the log. */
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

/** API server to node: tidy up the disk. */
export const reapDisk: Method<undefined, ReapReply> = {
  kind: 22,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: what the node and all its API servers have counted. */
export const nodeMetrics: Method<undefined, NodeNumbers> = {
  kind: 16,
  request: emptyCodec,
  reply: jsonCodec(),
};

/**
 * API server to node: how replicas compare; `check` asks for a content check, waited for so long.
 */
export const consistencyReport: Method<
  { readonly check: boolean; readonly waitMs: number },
  ReportReply
> = { kind: 30, request: jsonCodec(), reply: jsonCodec() };

// What node and API servers say to each other about requests that are under way. Goes over the same
// pipe as the rest: its numbers start at 50.

/** API server to node: what all API servers have under way. */
export const listQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 50,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** API server to node: end a request. */
export const killQuery: Method<{ readonly id: string }, DoneReply> = {
  kind: 51,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Node to API server: what it has under way. */
export const apiServerQueries: Method<undefined, readonly RunningQuery[]> = {
  kind: 52,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Node to API server: end a request, if it has it. */
export const killInApiServer: Method<{ readonly id: string }, KillResult> = {
  kind: 53,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: nobody waits for this query, which the leader has. */
export const abandonQuery: ChannelEvent<{ readonly id: string }> = { kind: 54, value: jsonCodec() };

// What the node and its API servers say to each other about users and what they did. Goes over the
// same pipe as the rest: its numbers start at 40.

/** What an API server needs to know users by. */
export interface UsersStart {
  /** The text of the auth file. */
  readonly authText: string;
  /** `compat.plaintextPasswords`. */
  readonly plaintextPasswords: boolean;
  /** What the user `*` may hold: health, and what `insecure.anonymous` names. */
  readonly anonymousPermissions: readonly Permission[];
  /** `audit.onFailure` is `refuse`. */
  readonly auditRefuses: boolean;
}

/** Node to API server: the text of the auth file, to be taken as a whole or not at all. */
export const replaceUsers: Method<{ readonly text: string }, UsersReply> = {
  kind: 40,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** API server to node: keep something in the audit log; the answer comes when it is durable. */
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
