// The peer calls of the consistency checker. They are rare, so they use JSON. A malformed reply
// counts as no reply.
import * as Type from 'typebox';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { ContentHash } from '#db/reader/reader.ts';
import type { NodeName } from '#identity/names.ts';
import { parseMessage } from '#json/schema.ts';
import { count } from '#json/shapes.ts';
import type { CallResponse, Transport } from '#transport/transport.ts';
import { digestEntriesMax } from './limits.ts';

/** A call's method number and the schemas of its messages. */
export interface ConsistencyCall<Request extends Type.TSchema, Reply extends Type.TSchema> {
  readonly method: number;
  readonly request: Request;
  readonly reply: Reply;
}

const digest = Type.String({ maxLength: 64 });
const reason = Type.String({ maxLength: 1000 });

/** Whether the peer accepted the request. */
const acknowledgement = Type.Object({ done: Type.Boolean() });

/** A content check by its id: 32 hexadecimal digits. */
const checkId = Type.Object({ id: Type.String({ maxLength: 32 }) });

/** The bounds are far above any real schema. */
const contentHash = Type.Object({
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  outcomeChain: digest,
  digest,
  schemaDigest: digest,
  rows: count(),
  tables: Type.Immutable(
    Type.Array(Type.Object({ name: Type.String({ maxLength: 10_000 }), rows: count(), digest }), {
      maxItems: 100_000,
    }),
  ),
});

/** One node's result of a content check. Without `content`, `reason` explains the failure. */
export interface HashResult {
  readonly content?: ContentHash;
  readonly reason: string;
}

/** The digest of one entry of a log. */
const entryDigest = Type.Object({ index: count(), digest });
export type EntryDigest = Type.Static<typeof entryDigest>;

/** Leader to all members: start a reader for this content check. */
export const prepareCheck = {
  method: peerCalls.prepareCheck,
  request: checkId,
  reply: acknowledgement,
};

/** Leader to all members: return the hash when it is ready. */
export const collectCheck = {
  method: peerCalls.collectCheck,
  request: checkId,
  reply: Type.Object({ content: Type.Optional(contentHash), reason }),
};

/** Leader to a follower whose data differs: stop serving it. */
export const requestQuarantine = {
  method: peerCalls.requestQuarantine,
  request: Type.Object({ reason, index: count() }),
  reply: acknowledgement,
};

/** Follower to leader: send a snapshot that includes this entry, even if the log would suffice. */
export const requestSnapshot = {
  method: peerCalls.requestSnapshot,
  request: Type.Object({ index: count() }),
  reply: acknowledgement,
};

/** Follower to leader: return the `/consistency` report, optionally after a new check. */
export const requestReport = {
  method: peerCalls.requestReport,
  request: Type.Object({ check: Type.Boolean(), waitMs: count() }),
  // A report names every member a few times.
  reply: Type.Object({ report: Type.String({ maxLength: 4 * 1024 * 1024 }) }),
};

/** Follower to leader: return the digests of these entries, omitting compacted ones. */
export const requestDigests = {
  method: peerCalls.requestDigests,
  request: Type.Object({ from: count(), through: count() }),
  reply: Type.Object({
    entries: Type.Immutable(Type.Array(entryDigest, { maxItems: digestEntriesMax })),
    appliedIndex: count(),
  }),
};

/** Resolves to undefined if the call fails or the reply is malformed. Never rejects. */
export const callPeer = <Request extends Type.TSchema, Reply extends Type.TSchema>(
  transport: Pick<Transport, 'call'>,
  to: NodeName,
  { method, reply }: ConsistencyCall<Request, Reply>,
  request: Type.Static<Request>,
  deadlineMs: number,
): Promise<Type.Static<Reply> | undefined> =>
  new Promise((resolve) => {
    const payload = Buffer.from(JSON.stringify(request));
    transport.call(to, method, payload, deadlineMs, (response) => {
      resolve(
        response.kind === 'failed' ? undefined : parseMessage(reply, response.payload.toString()),
      );
    });
  });

/** Serves one kind of call. Returns false if `method` does not match. */
export const serveCall = <Request extends Type.TSchema, Reply extends Type.TSchema>(
  call: ConsistencyCall<Request, Reply>,
  method: number,
  payload: Buffer,
  reply: (response: CallResponse) => void,
  handler: (request: Type.Static<Request>) => Promise<Type.Static<Reply>>,
): boolean => {
  if (method !== call.method) return false;
  const request = parseMessage(call.request, payload.toString());
  if (request === undefined) reply('declined');
  else
    void handler(request).then(
      (value) => reply(Buffer.from(JSON.stringify(value))),
      () => reply('lost'),
    );
  return true;
};
