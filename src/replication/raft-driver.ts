// Connects the Raft core to the disk and the network, following the contract of Ready. It makes no
// decisions. It must never send a message before the state that the message depends on is durable.
import type { DurableLog } from '#log/durable-log.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { Alarm, ReadState, Ready, SnapshotRequest, SoftState } from '#raft/ready.ts';
import type { Entry, LogIndex, Term } from '#raft/types.ts';
import type { Transport } from '#transport/transport.ts';

export interface DriverEvents {
  readonly onCommit: (index: LogIndex) => void;
  readonly onSoftState: (state: SoftState) => void;
  readonly onReadStates: (states: readonly ReadState[]) => void;
  /** A protocol violation that needs an operator's attention. Consensus continues. */
  readonly onAlarm: (alarm: Alarm) => void;
  /** Called when entries are appended, before they are durable. */
  readonly onAppend: (entries: readonly Entry[]) => void;
  readonly onSnapshotRequest: (request: SnapshotRequest) => void;
  /** The core has installed a snapshot; the record in the log is about to be written. */
  readonly onSnapshot: (snapshot: { readonly index: LogIndex; readonly term: Term }) => void;
  /** That record is durable. */
  readonly onSnapshotDurable: () => void;
  /** Requested entries were loaded into the core's cache. */
  readonly onLoaded: () => void;
  /** Called after a disk failure or a broken invariant. The process must exit. */
  readonly onFailed: (error: Error) => void;
}

interface PendingSync {
  readonly sequence: number;
  readonly messages: Message[];
}

export class RaftDriver {
  readonly #raft: Raft;
  readonly #log: DurableLog;
  readonly #transport: Pick<Transport, 'send'>;
  readonly #events: DriverEvents;
  /** Messages that wait for a sync, oldest first. */
  readonly #pendingSyncs: PendingSync[] = [];
  #scheduled = false;
  #tickCount = 0;
  #stopped = false;
  #commitIndex: LogIndex;
  #softState: SoftState;
  /** The batch with the record of an installed snapshot, while it is not durable. */
  #snapshotSequence: number | undefined;

  constructor(
    raft: Raft,
    log: DurableLog,
    transport: Pick<Transport, 'send'>,
    events: DriverEvents,
  ) {
    this.#raft = raft;
    this.#log = log;
    this.#transport = transport;
    this.#events = events;
    this.#commitIndex = raft.commitIndex;
    this.#softState = raft.softState;
  }

  /** Drains the core at the end of this event-loop turn. */
  schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => this.drain());
  }

  /** Processes all pending output of the core. Call after a batch of input. */
  drain(): void {
    this.#scheduled = false;
    if (this.#stopped) return;
    try {
      while (this.#raft.hasReady()) this.#handleReady(this.#raft.ready());
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Handles one timer tick. The core's clock advances only if `shouldTick` is set. */
  tick(shouldTick: boolean): void {
    if (shouldTick) this.#raft.tick();
    this.drain();
    this.#tickCount += 1;
  }

  /** The oldest append that is not yet durable, if any. */
  get pendingAppend(): number | undefined {
    return this.#pendingSyncs[0]?.sequence;
  }

  /** The number of completed calls of {@link tick}. */
  get tickCount(): number {
    return this.#tickCount;
  }

  /** The log reports that everything up to `sequence` is on disk. */
  durable(sequence: number): void {
    if (this.#stopped) return;
    try {
      this.#raft.durable(sequence);
    } catch (error) {
      this.#fail(error);
      return;
    }
    while (this.#pendingSyncs[0] !== undefined && this.#pendingSyncs[0].sequence <= sequence) {
      const pending = this.#pendingSyncs.shift();
      if (pending !== undefined && pending.messages.length > 0)
        this.#transport.send(pending.messages);
    }
    if (this.#snapshotSequence !== undefined && this.#snapshotSequence <= sequence) {
      this.#snapshotSequence = undefined;
      this.#events.onSnapshotDurable();
    }
    this.drain();
  }

  /** Processes one peer's messages in order. */
  step(messages: readonly Message[]): void {
    if (this.#stopped) return;
    try {
      for (const message of messages) this.#raft.step(message);
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.drain();
  }

  /** Ignores all further input and output. */
  stop(): void {
    this.#stopped = true;
  }

  #handleReady(ready: Ready): void {
    if (ready.messagesNow.length > 0) this.#transport.send(ready.messagesNow);
    if (ready.mustSync) this.#persist(ready);
    else this.#sendAfterSync(ready.messagesAfterSync);
    for (const alarm of ready.alarms) this.#events.onAlarm(alarm);
    for (const { from, bytesMax } of ready.loads) this.#load(from, bytesMax);
    for (const request of ready.snapshotRequests) this.#events.onSnapshotRequest(request);
    if (ready.softState !== this.#softState) {
      this.#softState = ready.softState;
      this.#events.onSoftState(ready.softState);
    }
    if (ready.readStates.length > 0) this.#events.onReadStates(ready.readStates);
    if (ready.commitIndex > this.#commitIndex) {
      this.#commitIndex = ready.commitIndex;
      this.#events.onCommit(ready.commitIndex);
    }
  }

  #persist(ready: Ready): void {
    this.#pendingSyncs.push({ sequence: ready.sequence, messages: [...ready.messagesAfterSync] });
    if (ready.snapshot !== undefined) {
      this.#snapshotSequence = ready.sequence;
      this.#events.onSnapshot(ready.snapshot);
    }
    if (ready.entries.length > 0) this.#events.onAppend(ready.entries);
    this.#log.append(ready.sequence, {
      snapshot: ready.snapshot,
      truncateFrom: ready.truncateFrom,
      entries: ready.entries,
      hardState: ready.hardState,
    });
  }

  /** A message that needs no sync of its own may still depend on one in progress. */
  #sendAfterSync(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const last = this.#pendingSyncs.at(-1);
    if (last === undefined) this.#transport.send(messages);
    else last.messages.push(...messages);
  }

  #load(from: LogIndex, bytesMax: number): void {
    this.#log.read(from, bytesMax).then(
      (entries) => {
        if (this.#stopped) return;
        this.#raft.loaded(entries);
        this.#events.onLoaded();
        this.drain();
      },
      (error: unknown) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#events.onFailed(error instanceof Error ? error : new Error(String(error)));
  }
}
