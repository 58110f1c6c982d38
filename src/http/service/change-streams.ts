// Streams captured changes as server-sent events. A stream polls a reader when this node has
// applied more entries, and only after the client has read the previous batch.
import type { Principal } from '#auth/principal.ts';
import { CodedError } from '#errors.ts';
import type { Backend, ByteSource, ChangesReply, EntryChanges } from '#http/backend.ts';
import {
  changeStreamsMax,
  changeStreamsPerUserMax,
  changesBytesPerPoll,
  changesKeepAliveMs,
  changesPollMs,
} from '#http/limits.ts';
import type { Sample } from '#telemetry/exposition.ts';

export interface StreamRequest {
  readonly principal: Principal;
  /** Whether the client's token has expired. */
  readonly hasExpired: (() => boolean) | undefined;
  readonly requestId: string;
  /** Send changes after this log index. Undefined starts at the end of the log. */
  readonly after: number | undefined;
  /** The tables to include; empty for all. */
  readonly tables: readonly string[];
}

type Found = Extract<ChangesReply, { readonly kind: 'changes' }>;

const textOf = ({ index, timeMs }: EntryChanges, events: readonly string[]): string =>
  `id: ${index}\nevent: changes\ndata: {"index":${index},"commit_timestamp":${timeMs},` +
  `"events":[${events.join(',')}]}\n\n`;

const changesGone = (through: number): CodedError =>
  new CodedError(
    'changes_gone',
    `changes up to entry ${through} are no longer retained on this node`,
    {
      hint: 'Read the tables again, then reconnect without "from", or raise cdc.retentionBytes.',
    },
  );

export class ChangeStreams {
  readonly #backend: Backend;
  readonly #nowMs: () => number;
  readonly #open = new Map<StreamRequest, string>();
  readonly #outdated = new WeakSet<StreamRequest>();
  #closed = false;
  #events = 0;

  /** @param nowMs a monotonic clock */
  constructor(backend: Backend, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#backend = backend;
  }

  /** @throws CodedError `changes_off`, `changes_gone`, `queue_full`, `replica_differs` */
  async open(request: StreamRequest): Promise<ByteSource> {
    const { name } = request.principal;
    const own = [...this.#open.values()].filter((user) => user === name).length;
    if (this.#open.size >= changeStreamsMax || own >= changeStreamsPerUserMax) {
      throw new CodedError('queue_full', 'too many change streams are open', {
        hint: 'Close one, or ask another node.',
        applied: 'no',
      });
    }
    this.#open.set(request, name);
    const release = (): void => {
      this.#open.delete(request);
    };
    try {
      // Polling past the end returns the retained range without any events.
      const first = await this.#poll(request, Number.MAX_SAFE_INTEGER);
      const after = request.after ?? first.storedIndex;
      if (after < first.droppedIndex) throw changesGone(first.droppedIndex);
      const isOpen = (): boolean => !this.#closed && this.#open.has(request);
      return { bytes: undefined, chunks: this.#chunks(request, after, isOpen), release };
    } catch (error) {
      release();
      throw error;
    }
  }

  /** Ends these users' streams before their next event, because their permissions changed. */
  endOf(users: readonly string[]): void {
    for (const [request, user] of this.#open) if (users.includes(user)) this.#outdated.add(request);
  }

  /** Ends every stream at its next poll. */
  close(): void {
    this.#closed = true;
  }

  samples(): readonly Sample[] {
    return [
      { name: 'stockade_change_streams', labels: {}, value: this.#open.size },
      { name: 'stockade_change_stream_events_total', labels: {}, value: this.#events },
    ];
  }

  async *#chunks(
    request: StreamRequest,
    from: number,
    isOpen: () => boolean,
  ): AsyncGenerator<Uint8Array> {
    let after = from;
    const wanted = new Set(request.tables.map((table) => table.toLowerCase()));
    yield Buffer.from(`: changes after entry ${after}\nid: ${after}\n\n`);
    try {
      for (let sentMs = this.#nowMs(); isOpen(); ) {
        const { appliedIndex } = this.#backend.view;
        const found = await this.#poll(request, after);
        if (this.#outdated.has(request) || request.hasExpired?.() === true) {
          throw new CodedError('unauthenticated', 'the login has changed or expired; reconnect');
        }
        if (after < found.droppedIndex) throw changesGone(found.droppedIndex);
        const text = found.entries
          .map((entry) => this.#visibleEvents(request.principal, wanted, entry))
          .join('');
        const moved = found.through > after;
        after = found.through;
        if (text !== '' || this.#nowMs() - sentMs >= changesKeepAliveMs) {
          // An id without data advances the position from which the client resumes.
          yield Buffer.from(text === '' ? `: nothing new\nid: ${after}\n\n` : text);
          sentMs = this.#nowMs();
        }
        // Capture can lag behind the applied index, permanently if it has failed.
        if (!moved) await this.#applied(Math.max(after, appliedIndex) + 1);
      }
      yield errorText('shutting_down', 'this node is stopping');
    } catch (error) {
      const coded = error instanceof CodedError ? error : undefined;
      yield errorText(coded?.code ?? 'internal', coded?.message ?? 'internal error');
      if (coded === undefined) throw error;
    }
  }

  /** The events of an entry that the user asked for and may read. */
  #visibleEvents(principal: Principal, wanted: ReadonlySet<string>, entry: EntryChanges): string {
    const events = entry.events.flatMap(({ table, head, images }) => {
      // A gap cannot be recognized by its empty table name, because '' is a valid name.
      if (!head.startsWith('"op":"GAP"')) {
        if (wanted.size > 0 && !wanted.has(table.toLowerCase())) return [];
        const reached = { access: 'read', reads: [table], writes: [] } as const;
        if (principal.tables?.deniedAction(reached) !== undefined) return [];
      }
      return [`{${head}${images}}`];
    });
    this.#events += events.length;
    return events.length === 0 ? '' : textOf(entry, events);
  }

  #poll({ principal, requestId }: StreamRequest, after: number): Promise<Found> {
    if (this.#backend.view.quarantined) {
      throw new CodedError('replica_differs', 'This replica differs from the others');
    }
    const request = { user: principal.name, requestId, after, bytesMax: changesBytesPerPoll };
    return new Promise((resolve, reject) => {
      this.#backend.changes({ ...request, deadlineMs: changesKeepAliveMs }, (reply) => {
        if (reply.kind === 'changes') resolve(reply);
        else reject(new CodedError(reply.code, reply.message, { applied: 'no' }));
      });
    });
  }

  /** Waits for an entry to be applied, for at most one polling interval. */
  #applied(index: number): Promise<boolean> {
    return new Promise((resolve) => {
      this.#backend.whenApplied(index, changesPollMs, resolve);
    });
  }
}

const errorText = (code: string, message: string): Buffer =>
  Buffer.from(`event: error\ndata: ${JSON.stringify({ error: message, code })}\n\n`);
