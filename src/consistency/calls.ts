// What nodes ask each other about agreement, over the calls of the peer protocol, in JSON: it is
// rare, and read by nobody else. An answer that is not in order is none.
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { TableHash } from '#db/reader/content-hash.ts';
import type { ContentHash } from '#db/reader/reader.ts';
import type { NodeName } from '#identity/node-name.ts';
import type { CallResponse, Transport } from '#transport/transport.ts';
import { digestEntriesMax } from './limits.ts';

/** One question: its number, and how both sides read what they get. */
export interface AgreementCall<Request, Reply> {
  readonly method: number;
  readonly readRequest: (fields: JsonFields) => Request;
  readonly readReply: (fields: JsonFields) => Reply;
}

/** Whether something that was asked for is done, or will be. */
export interface Done {
  readonly done: boolean;
}

/** A content check by its id: 32 hexadecimal digits. */
export interface CheckId {
  readonly id: string;
}

/** What came of a node's part of a content check; `content` undefined: why there is none. */
export interface HashedPart {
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
const sentenceMax = 1000;
/** SQLite's own bound on the number of tables is far lower in practice; a name has at most this. */
const tablesMax = 100_000;
const tableNameMax = 10_000;
/** A report names every member a few times. */
const reportMax = 4 * 1024 * 1024;

const readId = (fields: JsonFields): CheckId => ({ id: fields.text('id', idLength) });
const readDone = (fields: JsonFields): Done => ({ done: fields.flag('done') });

const readTable = (fields: JsonFields): TableHash => ({
  name: fields.text('name', tableNameMax),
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

/** Leader to all: get ready for the content check of this id. */
export const prepareCheck: AgreementCall<CheckId, Done> = {
  method: peerCalls.prepareCheck,
  readRequest: readId,
  readReply: readDone,
};

/** Leader to all: what came of it, once that is known. */
export const collectCheck: AgreementCall<CheckId, HashedPart> = {
  method: peerCalls.collectCheck,
  readRequest: readId,
  readReply: (fields) => ({
    content: fields.object('content', readContent),
    reason: fields.text('reason', sentenceMax),
  }),
};

/** Leader to a follower: your data is not that of the others. */
export const orderQuarantine: AgreementCall<
  { readonly reason: string; readonly index: number },
  Done
> = {
  method: peerCalls.orderQuarantine,
  readRequest: (fields) => ({
    reason: fields.text('reason', sentenceMax),
    index: fields.count('index'),
  }),
  readReply: readDone,
};

/** Follower to leader: send a snapshot, whatever the log says. */
export const askForSnapshot: AgreementCall<Record<string, never>, Done> = {
  method: peerCalls.askForSnapshot,
  readRequest: () => ({}),
  readReply: readDone,
};

/** Follower to leader: the report of /consistency as text, with a new check when asked to. */
export const askForReport: AgreementCall<
  { readonly check: boolean; readonly waitMs: number },
  { readonly report: string }
> = {
  method: peerCalls.askForReport,
  readRequest: (fields) => ({ check: fields.flag('check'), waitMs: fields.count('waitMs') }),
  readReply: (fields) => ({ report: fields.text('report', reportMax) }),
};

/** Follower to leader: what these entries of your log are; those that are gone are left out. */
export const askForDigests: AgreementCall<
  { readonly from: number; readonly through: number },
  { readonly entries: readonly EntryDigest[]; readonly appliedIndex: number }
> = {
  method: peerCalls.askForDigests,
  readRequest: (fields) => ({ from: fields.count('from'), through: fields.count('through') }),
  readReply: (fields) => ({
    entries: fields.list('entries', digestEntriesMax, (entry) => ({
      index: entry.count('index'),
      digest: entry.text('digest', digestLength),
    })),
    appliedIndex: fields.count('appliedIndex'),
  }),
};

/** Asks a peer; undefined when it does not answer, or not in order. Never rejects. */
export const askPeer = <Request, Reply>(
  transport: Pick<Transport, 'call'>,
  to: NodeName,
  { method, readReply }: AgreementCall<Request, Reply>,
  request: Request,
  deadlineMs: number,
): Promise<Reply | undefined> =>
  new Promise((resolve) => {
    const payload = Buffer.from(JSON.stringify(request));
    transport.call(to, method, payload, deadlineMs, (answer) => {
      resolve(answer.kind === 'failed' ? undefined : JsonFields.from(answer.payload, readReply));
    });
  });

/** Answers one kind of call; false when `method` is another one. */
export const answerCall = <Request, Reply>(
  call: AgreementCall<Request, Reply>,
  method: number,
  payload: Buffer,
  reply: (answer: CallResponse) => void,
  answer: (request: Request) => Promise<Reply>,
): boolean => {
  if (method !== call.method) return false;
  const request = JsonFields.from(payload, call.readRequest);
  if (request === undefined) reply('declined');
  else
    void answer(request).then(
      (value) => reply(Buffer.from(JSON.stringify(value))),
      () => reply('lost'),
    );
  return true;
};

// Reads JSON that a peer sent, strictly: what is not as it should be is no answer at all.

/** Why something was not read; caught where the reading began. */
class Unreadable extends Error {}

/** The fields of one object. */
export class JsonFields {
  readonly #fields: Readonly<Record<string, unknown>>;

  private constructor(value: unknown) {
    if (typeof value !== 'object' || value === null) throw new Unreadable();
    this.#fields = { ...value };
  }

  /**
   * What `read` makes of the object in a payload; undefined when anything in it is not in order.
   */
  static from<Value>(payload: Buffer, read: (fields: JsonFields) => Value): Value | undefined {
    try {
      return read(new JsonFields(JSON.parse(payload.toString('utf8'))));
    } catch (error) {
      if (error instanceof Unreadable || error instanceof SyntaxError) return undefined;
      throw error;
    }
  }

  /** A text of at most so many characters. */
  text(key: string, lengthMax: number): string {
    const value = this.#fields[key];
    if (typeof value !== 'string' || value.length > lengthMax) throw new Unreadable();
    return value;
  }

  /** A non-negative integer. */
  count(key: string): number {
    const value = this.#fields[key];
    if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0) {
      throw new Unreadable();
    }
    return value;
  }

  /** Exactly true counts. */
  flag(key: string): boolean {
    return this.#fields[key] === true;
  }

  /** An object under a key; undefined when there is none. */
  object<Value>(key: string, read: (fields: JsonFields) => Value): Value | undefined {
    const value = this.#fields[key];
    return value === undefined ? undefined : read(new JsonFields(value));
  }

  /** A list of at most so many objects. */
  list<Value>(key: string, lengthMax: number, read: (fields: JsonFields) => Value): Value[] {
    const value = this.#fields[key];
    if (!Array.isArray(value) || value.length > lengthMax) throw new Unreadable();
    return value.map((item: unknown) => read(new JsonFields(item)));
  }
}
