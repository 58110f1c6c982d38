// The peer calls of the consistency checker. They are rare, so they use JSON. A malformed reply
// counts as no reply.
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { TableHash } from '#db/reader/content-hash.ts';
import type { ContentHash } from '#db/reader/reader.ts';
import type { NodeName } from '#identity/names.ts';
import type { CallResponse, Transport } from '#transport/transport.ts';
import { digestEntriesMax } from './limits.ts';

/** A call's method number and its parsers. */
export interface ConsistencyCall<Request, Reply> {
  readonly method: number;
  readonly readRequest: (fields: JsonFields) => Request;
  readonly readReply: (fields: JsonFields) => Reply;
}

/** Whether the peer accepted the request. */
export interface Acknowledgement {
  readonly done: boolean;
}

/** A content check by its id: 32 hexadecimal digits. */
export interface CheckId {
  readonly id: string;
}

/** One node's result of a content check. Without `content`, `reason` explains the failure. */
export interface HashResult {
  readonly content: ContentHash | undefined;
  readonly reason: string;
}

/** The digest of one entry of a log. */
export interface EntryDigest {
  readonly index: number;
  readonly digest: string;
}

const idLength = 32;
const digestLength = 64;
const reasonLengthMax = 1000;
/** Far above any real schema. */
const tablesMax = 100_000;
const tableNameLengthMax = 10_000;
/** A report names every member a few times. */
const reportLengthMax = 4 * 1024 * 1024;

const readId = (fields: JsonFields): CheckId => ({ id: fields.text('id', idLength) });
const readAcknowledgement = (fields: JsonFields): Acknowledgement => ({
  done: fields.flag('done'),
});

const readTable = (fields: JsonFields): TableHash => ({
  name: fields.text('name', tableNameLengthMax),
  rows: fields.count('rows'),
  digest: fields.text('digest', digestLength),
});

const readContent = (fields: JsonFields): ContentHash => ({
  appliedIndex: fields.count('appliedIndex'),
  appliedTerm: fields.count('appliedTerm'),
  schemaIndex: fields.count('schemaIndex'),
  outcomeChain: fields.text('outcomeChain', digestLength),
  digest: fields.text('digest', digestLength),
  schemaDigest: fields.text('schemaDigest', digestLength),
  rows: fields.count('rows'),
  tables: fields.list('tables', tablesMax, readTable),
});

/** Leader to all members: start a reader for this content check. */
export const prepareCheck: ConsistencyCall<CheckId, Acknowledgement> = {
  method: peerCalls.prepareCheck,
  readRequest: readId,
  readReply: readAcknowledgement,
};

/** Leader to all members: return the hash when it is ready. */
export const collectCheck: ConsistencyCall<CheckId, HashResult> = {
  method: peerCalls.collectCheck,
  readRequest: readId,
  readReply: (fields) => ({
    content: fields.object('content', readContent),
    reason: fields.text('reason', reasonLengthMax),
  }),
};

/** Leader to a follower whose data differs: stop serving it. */
export const requestQuarantine: ConsistencyCall<
  { readonly reason: string; readonly index: number },
  Acknowledgement
> = {
  method: peerCalls.requestQuarantine,
  readRequest: (fields) => ({
    reason: fields.text('reason', reasonLengthMax),
    index: fields.count('index'),
  }),
  readReply: readAcknowledgement,
};

/** Follower to leader: send a snapshot even if the log would suffice. */
export const requestSnapshot: ConsistencyCall<Record<string, never>, Acknowledgement> = {
  method: peerCalls.requestSnapshot,
  readRequest: () => ({}),
  readReply: readAcknowledgement,
};

/** Follower to leader: return the `/consistency` report, optionally after a new check. */
export const requestReport: ConsistencyCall<
  { readonly check: boolean; readonly waitMs: number },
  { readonly report: string }
> = {
  method: peerCalls.requestReport,
  readRequest: (fields) => ({ check: fields.flag('check'), waitMs: fields.count('waitMs') }),
  readReply: (fields) => ({ report: fields.text('report', reportLengthMax) }),
};

/** Follower to leader: return the digests of these entries, omitting compacted ones. */
export const requestDigests: ConsistencyCall<
  { readonly from: number; readonly through: number },
  { readonly entries: readonly EntryDigest[]; readonly appliedIndex: number }
> = {
  method: peerCalls.requestDigests,
  readRequest: (fields) => ({ from: fields.count('from'), through: fields.count('through') }),
  readReply: (fields) => ({
    entries: fields.list('entries', digestEntriesMax, (entry) => ({
      index: entry.count('index'),
      digest: entry.text('digest', digestLength),
    })),
    appliedIndex: fields.count('appliedIndex'),
  }),
};

/** Resolves to undefined if the call fails or the reply is malformed. Never rejects. */
export const callPeer = <Request, Reply>(
  transport: Pick<Transport, 'call'>,
  to: NodeName,
  { method, readReply }: ConsistencyCall<Request, Reply>,
  request: Request,
  deadlineMs: number,
): Promise<Reply | undefined> =>
  new Promise((resolve) => {
    const payload = Buffer.from(JSON.stringify(request));
    transport.call(to, method, payload, deadlineMs, (response) => {
      resolve(
        response.kind === 'failed' ? undefined : JsonFields.from(response.payload, readReply),
      );
    });
  });

/** Serves one kind of call. Returns false if `method` does not match. */
export const serveCall = <Request, Reply>(
  call: ConsistencyCall<Request, Reply>,
  method: number,
  payload: Buffer,
  reply: (response: CallResponse) => void,
  handler: (request: Request) => Promise<Reply>,
): boolean => {
  if (method !== call.method) return false;
  const request = JsonFields.from(payload, call.readRequest);
  if (request === undefined) reply('declined');
  else
    void handler(request).then(
      (value) => reply(Buffer.from(JSON.stringify(value))),
      () => reply('lost'),
    );
  return true;
};

/** Thrown by the accessors of `JsonFields` and caught by `JsonFields.from`. */
class MalformedJson extends Error {}

/** Validating accessors for an untrusted JSON object. */
export class JsonFields {
  readonly #fields: Readonly<Record<string, unknown>>;

  private constructor(value: unknown) {
    if (typeof value !== 'object' || value === null) throw new MalformedJson();
    this.#fields = { ...value };
  }

  /** Parses a payload with `read`. Returns undefined if it is malformed. */
  static from<Value>(payload: Buffer, read: (fields: JsonFields) => Value): Value | undefined {
    try {
      return read(new JsonFields(JSON.parse(payload.toString('utf8'))));
    } catch (error) {
      if (error instanceof MalformedJson || error instanceof SyntaxError) return undefined;
      throw error;
    }
  }

  text(key: string, lengthMax: number): string {
    const value = this.#fields[key];
    if (typeof value !== 'string' || value.length > lengthMax) throw new MalformedJson();
    return value;
  }

  /** A non-negative integer. */
  count(key: string): number {
    const value = this.#fields[key];
    if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0) {
      throw new MalformedJson();
    }
    return value;
  }

  /** Any value other than `true` is false. */
  flag(key: string): boolean {
    return this.#fields[key] === true;
  }

  /** An optional nested object. */
  object<Value>(key: string, read: (fields: JsonFields) => Value): Value | undefined {
    const value = this.#fields[key];
    return value === undefined ? undefined : read(new JsonFields(value));
  }

  /** An array of objects. */
  list<Value>(key: string, lengthMax: number, read: (fields: JsonFields) => Value): Value[] {
    const value = this.#fields[key];
    if (!Array.isArray(value) || value.length > lengthMax) throw new MalformedJson();
    return value.map((item: unknown) => read(new JsonFields(item)));
  }
}
