// Streams captured changes as server-sent events. A stream polls a reader when this node has
// applied more entries, and only after the client has read the previous batch.

import { CodedError } from '#base/errors.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { type ChangesPage, isGapInAllTables, type ReadEntry } from '#protocol/changes.ts';
import type { Principal } from '#security/auth/principal.ts';
import type { Backend, ByteSource } from './backend.ts';
import type { Caller } from './caller.ts';
import { accepted, defaultOptions } from './data-request.ts';
import {
  changeStreamsMax,
  changeStreamsPerUserMax,
  changesBytesPerPoll,
  changesKeepAliveMs,
  changesPollMs,
} from './limits.ts';

export interface ChangeStreamRequest {
  readonly caller: Caller;
  /** Send changes after this log index. Undefined starts at the end of the log. */
  readonly after: number | undefined;
  /** The history to which `after` belongs, if the client says. */
  readonly history: string | undefined;
  /** The history that came with `after` in an event's ID. */
  readonly historyOfId: string | undefined;
  /** The tables to include; empty for all. */
  readonly tables: readonly string[];
}

/** An EventSource sends back only the ID, so that has to name the history too. */
const formatId = (index: number, history: string): string => `id: ${index}-${history}\n`;

const formatEvent = (
  { index, timeMs }: Omit<ReadEntry, 'events'>,
  history: string,
  events: readonly string[],
) =>
  `${formatId(index, history)}event: changes\ndata: {"index":${index},"history":"${history}",` +
  `"commit_timestamp":${timeMs},"events":[${events.join(',')}]}\n\n`;

const otherHistoryGap = '{"op":"GAP","from":1,"error":"other_history"}';

const changesGone = (message: string): CodedError =>
  new CodedError('changes_gone', message, {
    hint: 'Reconnect without an ID, "from" and "history", and then read the tables again.',
  });

const noLongerRetained = (through: number): CodedError =>
  changesGone(
    `changes up to entry ${through} are no longer retained on this node (cdc.retentionBytes)`,
  );

export class ChangeStreams {
  readonly #backend: Backend;
  readonly #nowMs: () => number;
  readonly #openStreams = new Set<ChangeStreamRequest>();
  #closed = false;
  #eventsSent = 0;

  /** @param nowMs a monotonic clock */
  constructor(backend: Backend, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#backend = backend;
  }

  /**
   * @throws CodedError `changes_off`, `changes_gone`, `not_ready`, `queue_full`, `replica_differs`
   */
  async open(request: ChangeStreamRequest): Promise<ByteSource & { readonly history: string }> {
    const { user } = request.caller;
    const userStreams = [...this.#openStreams].filter(({ caller }) => caller.user === user).length;
    // Other users cannot keep a user from its first stream.
    const isFull = userStreams > 0 && this.#openStreams.size >= changeStreamsMax;
    if (isFull || userStreams >= changeStreamsPerUserMax) {
      throw new CodedError('queue_full', 'too many change streams are open', {
        hint: 'Close one, or ask another node.',
        applied: 'no',
      });
    }
    this.#openStreams.add(request);
    const release = (): void => {
      this.#openStreams.delete(request);
    };
    try {
      // Polling past the end returns the retained range without any events.
      const range = await this.#poll(request, Number.MAX_SAFE_INTEGER);
      const history = await this.#requireHistory(request.history);
      // An EventSource would not reconnect after an error, so it gets a gap and goes on.
      const isForeign = (request.historyOfId ?? history) !== history;
      const after = (isForeign ? undefined : request.after) ?? range.storedIndex;
      if (after < range.droppedIndex) throw noLongerRetained(range.droppedIndex);
      if (after > range.storedIndex) await this.#requireInLog(after);
      const isOpen = (): boolean => !this.#closed && this.#openStreams.has(request);
      const chunks = this.#chunks(request, after, history, isForeign, isOpen);
      return { bytes: undefined, chunks, release, history };
    } catch (error) {
      release();
      throw error;
    }
  }

  /** Ends every stream at its next poll. */
  close(): void {
    this.#closed = true;
  }

  samples(): readonly Sample[] {
    return [
      { name: 'stockade_change_streams', labels: {}, value: this.#openStreams.size },
      { name: 'stockade_change_stream_events_total', labels: {}, value: this.#eventsSent },
    ];
  }

  /** Returns the node's history. @throws CodedError `changes_gone` if it is not `expected` */
  async #requireHistory(expected: string | undefined): Promise<string> {
    const history = await this.#backend.changesHistory();
    if (expected === undefined || expected === history) return history;
    throw changesGone('the position is in another history: the cluster is new, or was recovered');
  }

  /** This node may only be lagging, so the leader decides whether the entry exists. */
  async #requireInLog(index: number): Promise<void> {
    if (index <= this.#backend.view.commitIndex) return;
    const end = await this.#backend.readIndex('linearizable', defaultOptions.linearizableTimeoutMs);
    if (end.kind === 'refused')
      throw new CodedError('not_ready', `this node does not have entry ${index}: ${end.message}`);
    // A read index can leave out entries that change no data.
    if (index > Math.max(end.index, this.#backend.view.commitIndex))
      throw changesGone(`entry ${index} is beyond the end of this cluster's log`);
  }

  async *#chunks(
    request: ChangeStreamRequest,
    from: number,
    history: string,
    startsWithGap: boolean,
    isOpen: () => boolean,
  ): AsyncGenerator<Uint8Array> {
    let after = from;
    let checkedTerm: number | undefined;
    const tableFilter = new Set(request.tables.map((table) => table.toLowerCase()));
    // The new ID must not reach the client without the gap.
    const opening = startsWithGap
      ? formatEvent({ index: after, timeMs: 0 }, history, [otherHistoryGap])
      : `${formatId(after, history)}\n`;
    yield Buffer.from(`: changes after entry ${after}\n${opening}`);
    try {
      for (let sentMs = this.#nowMs(); isOpen();) {
        const { appliedIndex } = this.#backend.view;
        const batch = await this.#poll(request, after);
        // A running node learns of a recovery through a new term.
        if (checkedTerm !== this.#backend.view.term) {
          checkedTerm = this.#backend.view.term;
          await this.#requireHistory(history);
        }
        const principal = request.caller.principal();
        if (principal?.may('changes') !== true) {
          const error = new CodedError(
            'unauthenticated',
            'the login has changed or expired; reconnect',
          );
          request.caller.recordDenial(error);
          throw error;
        }
        if (after < batch.droppedIndex) throw noLongerRetained(batch.droppedIndex);
        const text = batch.entries
          .map((entry) => this.#visibleEvents(principal, tableFilter, entry, history))
          .join('');
        const hasAdvanced = batch.through > after;
        after = batch.through;
        if (text !== '' || this.#nowMs() - sentMs >= changesKeepAliveMs) {
          // An id without data advances the position from which the client resumes.
          yield Buffer.from(text === '' ? `: nothing new\n${formatId(after, history)}\n` : text);
          sentMs = this.#nowMs();
        }
        // Capture can lag behind the applied index, permanently if it has failed.
        if (!hasAdvanced)
          await this.#backend.whenApplied(Math.max(after, appliedIndex) + 1, changesPollMs);
      }
      yield formatErrorEvent('shutting_down', 'this node is stopping');
    } catch (error) {
      const codedError = error instanceof CodedError ? error : undefined;
      yield formatErrorEvent(
        codedError?.code ?? 'internal',
        codedError?.message ?? 'internal error',
      );
      if (codedError === undefined) throw error;
    }
  }

  /** The events of an entry that the user asked for and may read. */
  #visibleEvents(
    principal: Principal,
    tableFilter: ReadonlySet<string>,
    entry: ReadEntry,
    history: string,
  ): string {
    const events = entry.events.flatMap((event) => {
      const { table, head, images } = event;
      if (!isGapInAllTables(event)) {
        if (tableFilter.size > 0 && !tableFilter.has(table.toLowerCase())) return [];
        const tableAccess = { access: 'read', reads: [table], writes: [] } as const;
        if (principal.tables?.deniedAction(tableAccess) !== undefined) return [];
      }
      return [`{${head}${images}}`];
    });
    this.#eventsSent += events.length;
    return events.length === 0 ? '' : formatEvent(entry, history, events);
  }

  async #poll({ caller }: ChangeStreamRequest, after: number): Promise<ChangesPage> {
    if (this.#backend.view.quarantined) {
      throw new CodedError('replica_differs', 'This replica differs from the others');
    }
    const limits = { bytesMax: changesBytesPerPoll, deadlineMs: changesKeepAliveMs };
    const { user, requestId } = caller;
    const rights = caller.principal()?.rights;
    return accepted(await this.#backend.changes({ user, rights, requestId, after, ...limits }));
  }
}

const formatErrorEvent = (code: string, message: string): Buffer =>
  Buffer.from(`event: error\ndata: ${JSON.stringify({ error: message, code })}\n\n`);
