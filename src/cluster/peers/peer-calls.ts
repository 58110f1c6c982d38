// Calls between nodes outside Raft. A component serves one with `calls.serve(peerCalls.NAME, ...)`,
// so "find references" on a call leads to both of its ends. Messages are JSON, and are checked
// against their schemas on arrival. peer-permissions.ts says who may make each call.

import * as Type from 'typebox';
import { CodedError, isErrorCode, toCodedError } from '#base/errors.ts';
import { isNodeName, type NodeName } from '#base/identity/names.ts';
import { countValues } from '#base/json/count-values.ts';
import { parseMessage } from '#base/json/schema.ts';
import { count } from '#base/json/shapes.ts';
import { peerStatisticsSchema } from '#base/telemetry/statement-schemas.ts';
import { orderSchema, reportSchema } from '#cluster/renewal/renewal-messages.ts';
import type { CallReply, CallResponse, Transport } from '#replication/transport/transport.ts';
import { CallBudget } from './call-budget.ts';
import { clusterChangeSchema, memberSchema } from './cluster-change.ts';
import { overviewSchema } from './overview-message.ts';
import { profileSchema } from './profile-message.ts';
import { purgeResultSchema, purgeStepSchema } from './purge-messages.ts';
import { peerTokenUsesSchema } from './token-uses-message.ts';
import { witnessRecordsSchema } from './witness-message.ts';

interface PeerMethod {
  /** Its number on the wire. */
  readonly method: number;
  /** For a small call with a large reply: what that counts as in the caller's `CallBudget`. */
  readonly replyBytes?: number;
}

/** A call, with the schemas of its messages. */
export interface PeerCall<Request extends Type.TSchema, Reply extends Type.TSchema>
  extends PeerMethod {
  readonly request: Request;
  readonly response: Type.TUnsafe<Response<Type.Static<Reply>>>;
}

type Response<Reply> = { readonly reply: Reply } | { readonly error: Type.Static<typeof failure> };

const text = (maxLength: number) => Type.String({ maxLength });
const list = <Item extends Type.TSchema>(item: Item, maxItems: number) =>
  Type.Immutable(Type.Array(item, { maxItems }));

const failure = Type.Object({
  code: text(64),
  message: Type.String(),
  hint: Type.Optional(Type.String()),
  applied: Type.Optional(Type.Enum(['yes', 'no', 'unknown'])),
});

const define = <Request extends Type.TSchema, Reply extends Type.TSchema>(
  method: number,
  request: Request,
  reply: Reply,
  { replyBytes = 0 } = {},
): PeerCall<Request, Reply> => ({
  method,
  replyBytes,
  request,
  response: Type.Unsafe({
    type: 'object',
    properties: { reply, error: failure },
    anyOf: [{ required: ['reply'] }, { required: ['error'] }],
  }),
});

const none = Type.Null();
const digest = text(64);
const reason = text(1000);
/** 32 hexadecimal digits. */
const checkId = text(32);

/** The bounds are far above any real schema. */
const contentHash = Type.Object({
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  outcomeChain: digest,
  digest,
  schemaDigest: digest,
  rows: count(),
  tables: list(Type.Object({ name: text(10_000), rows: count(), digest }), 100_000),
});

/** A leader's report, for the section `archive` of `/status`. Times are in RFC 3339. */
const archiveStatus = Type.Object({
  /** 0 until a leader has reached the store. */
  timeline: count(),
  archived_index: count(),
  lag_entries: count(),
  lag_seconds: Type.Number({ minimum: 0 }),
  /** What can be restored, oldest first. */
  ranges: list(
    Type.Object({
      timeline: count(),
      first_index: count(),
      last_index: count(),
      from: text(32),
      to: text(32),
    }),
    1000,
  ),
});

export type ArchiveStatus = Type.Static<typeof archiveStatus>;

/** What leaders have learnt about the backup store. */
const storeFindings = Type.Object({
  damage: list(
    Type.Object({
      kind: Type.Enum(['missing', 'corrupt']),
      /** The object, or a description of the missing entries. */
      name: Type.String(),
      message: Type.String(),
      timeline: count(),
      /** The last entry that it held. */
      index: count(),
      /** The newest intact backup when the damage was found, or empty. */
      newestBackup: Type.Optional(Type.String()),
    }),
    1000,
  ),
  /** The last restore drill that succeeded. */
  drill: Type.Optional(
    Type.Object({
      atMs: count(),
      tookMs: count(),
      checked: Type.Enum(['restore', 'checksums']),
      nextRound: count(),
      /** Since 1.5: the last drill that did not skip the restore, and the newest backup then. */
      restore: Type.Optional(Type.Object({ atMs: count(), backup: Type.String() })),
    }),
  ),
});

export type StoreFindings = Type.Static<typeof storeFindings>;

/** The most entries that a stalled node compares with the leader's: one apply batch. */
export const digestEntriesMax = 1024;

/** Never reuse a method number. Releases up to 1.5 have a call with the number 12. */
export const peerCalls = {
  /** To the leader: an encoded ForwardRequest, for an encoded ForwardReply. Not JSON. */
  forward: { method: 1 },
  /** To the leader: cancel the forwarded query with this request ID. */
  abandon: define(15, text(256), none),
  /** To the leader: the index that must be applied before a linearizable read. */
  readIndex: define(3, none, count()),
  /** To the leader: begin a transfer to this voter, or to any if the name is empty. */
  transferLeadership: define(4, text(256), none),

  describe: define(
    2,
    none,
    Type.Object({
      version: text(256),
      apiUrl: text(1024),
      appliedIndex: count(),
      /** For how long it has been applying the next entries. */
      applyingMs: count(),
    }),
  ),
  /** To a voter: the members, with their current addresses. */
  introduce: define(13, none, list(memberSchema, 1024)),
  /** The digest of the users that the peer enforces. */
  usersDigest: define(20, none, digest),
  /** From a voter: the digest of the deny list that the peer enforces. */
  deniedDigest: define(85, none, digest),
  /** Between voters: the caller's profile, for the peer's. */
  exchangeProfiles: define(60, profileSchema, profileSchema),
  /** The peer's share of the statement statistics. */
  statistics: define(45, none, peerStatisticsSchema, { replyBytes: 1024 * 1024 }),
  resetStatistics: define(46, none, none),
  /** From a voter: the peer's alarms, backups and running requests. */
  overview: define(47, none, overviewSchema),
  /** From a voter: when tokens were last used at the peer. */
  tokenUses: define(93, none, peerTokenUsesSchema, { replyBytes: 1024 * 1024 }),
  /** From a voter: cancel the request with this ID, and say what was found. */
  kill: define(48, text(256), Type.Enum(['killed', 'unknown', 'proposed', 'forwarded'])),
  /** From a voter: take this step of a purge. */
  purge: define(49, purgeStepSchema, purgeResultSchema),
  /** From the leader: the webhook has received the changes up to this index. */
  changesSent: define(14, count(), none),
  /** To the leader: how far it has archived the log. */
  archiveStatus: define(
    30,
    none,
    Type.Object({ ...archiveStatus.properties, findings: storeFindings }),
  ),

  /** To the leader. Returns its commit index after the change, as do the next two. */
  changeMembers: define(25, clusterChangeSchema, count()),
  /** To the leader: remove the caller. */
  leave: define(11, none, count()),
  /** To the leader: the caller's new key, and a KeyHistory in base64 that it has signed last. */
  registerKey: define(24, Type.Object({ keyPin: digest, history: Type.String() }), count()),

  /** From a voter: install this order, if any, and report the certificates. */
  certificates: define(26, Type.Object({ order: Type.Optional(orderSchema) }), reportSchema),

  /** From the leader: start a reader for this content check. Returns whether it is ready. */
  prepareCheck: define(5, checkId, Type.Boolean()),
  /** From the leader: return the hash when it is ready, or the reason why there is none. */
  collectCheck: define(
    6,
    checkId,
    Type.Object({
      content: Type.Optional(contentHash),
      /** It has no hash because its database file is corrupt. */
      isDamaged: Type.Optional(Type.Boolean()),
      /** Absent if its indexes were not checked. */
      damagedTables: Type.Optional(list(text(10_000), 100)),
      reason,
    }),
  ),
  /** From the leader: its records, for the peer's. Null if the peer follows another leader. */
  exchangeWitnesses: define(70, witnessRecordsSchema, Type.Union([witnessRecordsSchema, none])),
  /** From the leader: stop serving data that differs. Returns whether the order was accepted. */
  requestQuarantine: define(7, Type.Object({ reason, index: count() }), Type.Boolean()),
  /** To the leader: send a snapshot that includes this entry, even if the log would suffice. */
  requestSnapshot: define(8, count(), none),
  /** To the leader: the body of `/consistency`, optionally after a new content check. */
  requestReport: define(
    9,
    Type.Object({ check: Type.Boolean(), waitMs: count() }),
    text(4 * 1024 * 1024),
  ),
  /** To the leader: the digests of these entries, omitting compacted ones. */
  requestDigests: define(
    10,
    Type.Object({ from: count(), through: count() }),
    Type.Object({
      entries: list(Type.Object({ index: count(), digest }), digestEntriesMax),
      appliedIndex: count(),
    }),
    // This much of the log is read for the reply.
    { replyBytes: 1024 * 1024 },
  ),
} as const;

/** The most values in the JSON of a message. The largest `contentHash` has 400,000. */
const valuesMax = 500_000;
/** The memory that a value takes once it is parsed. */
const valueBytes = 128;

const parse = <Schema extends Type.TSchema>(schema: Schema, json: string) =>
  json.length > valuesMax && countValues(json, valuesMax) > valuesMax
    ? undefined
    : parseMessage(schema, json);

const parsedBytesOf = (payload: Buffer): number =>
  payload.length + valueBytes * countValues(payload.toString(), valuesMax);

type BytesHandler = (payload: Buffer, from: NodeName) => Promise<CallResponse>;

/** Makes this node's calls, and routes those of its peers to their handlers. */
export class PeerCalls {
  readonly #transport: Pick<Transport, 'call'>;
  readonly #handlers = new Map<number, BytesHandler>();
  readonly #budget: CallBudget;

  /** @param memoryBytes `node.memoryBytes` */
  constructor(transport: Pick<Transport, 'call'>, memoryBytes = 0) {
    this.#budget = new CallBudget(memoryBytes);
    this.#transport = transport;
  }

  /**
   * @param to undefined stands for a leader that is not known
   * @throws CodedError from the peer's handler, or as `callBytes`
   */
  async call<Request extends Type.TSchema, Reply extends Type.TSchema>(
    to: string | undefined,
    call: PeerCall<Request, Reply>,
    request: Type.Static<Request>,
    timeoutMs: number,
  ): Promise<Type.Static<Reply>> {
    const payload = await this.callBytes(to, call, Buffer.from(JSON.stringify(request)), timeoutMs);
    const response = parse(call.response, payload.toString());
    if (response === undefined) {
      throw new CodedError('unreachable', 'its response is malformed', { applied: 'unknown' });
    }
    if ('reply' in response) return response.reply;
    const { code, message, ...details } = response.error;
    throw new CodedError(isErrorCode(code) ? code : 'internal', message, details);
  }

  /** As `call`, but resolves to undefined if it fails. */
  tryCall<Request extends Type.TSchema, Reply extends Type.TSchema>(
    to: string | undefined,
    call: PeerCall<Request, Reply>,
    request: Type.Static<Request>,
    timeoutMs: number,
  ): Promise<Type.Static<Reply> | undefined> {
    return this.call(to, call, request, timeoutMs).catch(() => undefined);
  }

  /** @throws CodedError `no_leader`, or `unreachable` with `applied` as `no` or `unknown` */
  async callBytes(
    to: string | undefined,
    { method }: { readonly method: number },
    payload: Uint8Array,
    timeoutMs: number,
  ): Promise<Buffer> {
    if (to === undefined || !isNodeName(to)) {
      throw new CodedError('no_leader', 'there is currently no leader', { applied: 'no' });
    }
    const reply = await new Promise<CallReply>((resolve) => {
      this.#transport.call(to, method, payload, timeoutMs, resolve);
    });
    if (reply.kind === 'reply') return reply.payload;
    throw new CodedError('unreachable', reply.reason, { applied: reply.sent ? 'unknown' : 'no' });
  }

  /** Sets the handler of a call. What it throws is thrown at the caller. */
  serve<Request extends Type.TSchema, Reply extends Type.TSchema>(
    call: PeerCall<Request, Reply>,
    handler: (
      request: Type.Static<Request>,
      from: NodeName,
    ) => Type.Static<Reply> | Promise<Type.Static<Reply>> | void | Promise<void>,
  ): void {
    const respond: BytesHandler = async (payload, from) => {
      try {
        const request = parse(call.request, payload.toString());
        if (request === undefined) throw new CodedError('bad_request', 'the call is malformed');
        return Buffer.from(JSON.stringify({ reply: (await handler(request, from)) ?? null }));
      } catch (thrown) {
        const { code, message, details } = toCodedError(thrown);
        const error = { code, message, hint: details.hint, applied: details.applied };
        return Buffer.from(JSON.stringify({ error }));
      }
    };
    this.serveBytes(call, respond, parsedBytesOf);
  }

  /**
   * Sets the handler of a call that is not JSON. It must not reject. A call beyond its peer's
   * budget is declined, so the peer knows that it may send it again.
   * @param bytesOf the memory that a request takes
   */
  serveBytes(
    { method, replyBytes = 0 }: PeerMethod,
    handler: BytesHandler,
    bytesOf = (payload: Buffer): number => payload.length,
  ): void {
    this.#handlers.set(method, async (payload, from) => {
      const bytes = bytesOf(payload) + replyBytes;
      if (!this.#budget.tryAdd(from, bytes)) return 'declined';
      const response = await handler(payload, from);
      this.#budget.remove(from, bytes);
      return response;
    });
  }

  /** Handles a peer's call. Declines it if no component serves it yet. */
  dispatch(from: NodeName, method: number, payload: Buffer): Promise<CallResponse> {
    return this.#handlers.get(method)?.(payload, from) ?? Promise.resolve('declined');
  }
}
