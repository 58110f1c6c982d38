// Connects the Raft core to the disk and the network, following the contract of Ready. It makes no
// decisions. It must never send a message before the state that the message depends on is durable:
// after a crash, the node could otherwise vote twice in a term, or lack entries that it has
// acknowledged.
import { EventEmitter } from 'node:events';
import type { Message, TimeoutNow } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { Alarm, ReadState, Ready, SnapshotRequest, SoftState } from '#raft/ready.ts';
import type { Entry, LogIndex, Term } from '#raft/types.ts';
import { type DurableLog, isMissingFileError } from '#replication/raft-log/durable-log.ts';
import type { Transport } from '#replication/transport/transport.ts';
import type { LogEvents } from './consensus.ts';

export interface RaftDriverOptions {
  readonly raft: Raft;
  readonly log: Pick<DurableLog, 'append' | 'read'>;
  readonly logEvents: EventEmitter<LogEvents>;
  readonly transport: Pick<Transport, 'send'>;
}

/** What Raft has decided. Listeners run synchronously, in the order in which they subscribed. */
export interface DriverEvents {
  /** Entries are appended, and not durable yet. */
  append: [entries: readonly Entry[]];
  /** The entries up to here are committed, and on this node's disk. */
  commit: [index: LogIndex];
  /** The role, the term or the leader has changed. */
  role: [state: SoftState];
  readStates: [states: readonly ReadState[]];
  /** Raft has processed these messages of a peer. */
  received: [messages: readonly Message[]];
  /** A protocol violation that needs an operator's attention. Consensus continues. */
  alarm: [alarm: Alarm];
  /** A follower needs entries that were compacted. */
  snapshotRequest: [request: SnapshotRequest];
  /** The log restarts after this index. Its record of that is about to be written. */
  snapshot: [index: LogIndex];
  /** That record is durable. */
  snapshotDurable: [];
  /** Requested entries were loaded into the core's cache. */
  loaded: [];
  /** A disk failure or a broken invariant. The process must exit. */
  error: [error: Error];
}

/** An append that is not durable yet, and the messages to send once it is. */
interface PendingSync {
  readonly sequence: number;
  readonly messages: Message[];
}

const isTimeoutNow = (message: Message): message is TimeoutNow => message.kind === 'timeout-now';

export class RaftDriver extends EventEmitter<DriverEvents> {
  readonly #raft: Raft;
  readonly #log: Pick<DurableLog, 'append' | 'read'>;
  readonly #transport: Pick<Transport, 'send'>;
  readonly #annotators: ((message: Message) => Message)[] = [];
  /** Messages that wait for a sync, oldest first. */
  readonly #pendingSyncs: PendingSync[] = [];
  #beforeTimeoutNow: ((term: Term) => Promise<void>) | undefined;
  #stopped = false;
  #commitIndex: LogIndex;
  #softState: SoftState;
  /** The sequence number of the append that records an installed snapshot, until it is durable. */
  #snapshotSequence: number | undefined;

  constructor({ raft, log, logEvents, transport }: RaftDriverOptions) {
    super();
    this.#raft = raft;
    this.#log = log;
    this.#transport = transport;
    this.#commitIndex = raft.commitIndex;
    this.#softState = raft.softState;
    logEvents.on('durable', (sequence) => this.#run(() => this.#onDurable(sequence)));
  }

  /** Passes every outgoing message through `annotate`, which may add fields that Raft ignores. */
  addAnnotator(annotate: (message: Message) => Message): void {
    this.#annotators.push(annotate);
  }

  /** Holds each TimeoutNow back until `prepare` has resolved. To Raft, that is a slow network. */
  delayTimeoutNow(prepare: (term: Term) => Promise<void>): void {
    this.#beforeTimeoutNow = prepare;
  }

  /** Processes all pending output of the core. Call after a batch of input. */
  drain(): void {
    this.#run(() => undefined);
  }

  /** The sequence number of the oldest append that is not yet durable, if any. */
  get pendingAppend(): number | undefined {
    return this.#pendingSyncs[0]?.sequence;
  }

  /** Processes one peer's messages in order. */
  step(messages: readonly Message[]): void {
    this.#run(() => {
      for (const message of messages) this.#raft.step(message);
    });
    this.emit('received', messages);
  }

  /** Ignores all further input and output. */
  stop(): void {
    this.#stopped = true;
  }

  /** Gives the core some input, then processes its output. */
  #run(input: () => void): void {
    if (this.#stopped) return;
    try {
      input();
      while (this.#raft.hasReady()) this.#handleReady(this.#raft.ready());
    } catch (error) {
      this.#fail(error);
    }
  }

  #onDurable(sequence: number): void {
    this.#raft.durable(sequence);
    while (this.#pendingSyncs[0] !== undefined && this.#pendingSyncs[0].sequence <= sequence) {
      this.#send(this.#pendingSyncs.shift()?.messages ?? []);
    }
    if (this.#snapshotSequence !== undefined && this.#snapshotSequence <= sequence) {
      this.#snapshotSequence = undefined;
      this.emit('snapshotDurable');
    }
  }

  #send(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const prepare = this.#beforeTimeoutNow;
    if (prepare === undefined || !messages.some(isTimeoutNow)) {
      this.#transport.send(messages.map(this.#annotate));
      return;
    }
    this.#send(messages.filter((message) => !isTimeoutNow(message)));
    for (const message of messages.filter(isTimeoutNow)) {
      prepare(message.term).then(
        () => this.#run(() => this.#transport.send([this.#annotate(message)])),
        (error: unknown) => this.#fail(error),
      );
    }
  }

  readonly #annotate = (message: Message): Message => {
    let annotated = message;
    for (const annotate of this.#annotators) annotated = annotate(annotated);
    return annotated;
  };

  #handleReady(ready: Ready): void {
    this.#send(ready.messagesNow);
    if (ready.mustSync) this.#persist(ready);
    else this.#sendAfterSync(ready.messagesAfterSync);
    for (const alarm of ready.alarms) this.emit('alarm', alarm);
    for (const { from, bytesMax } of ready.loads) this.#load(from, bytesMax);
    for (const request of ready.snapshotRequests) this.emit('snapshotRequest', request);
    if (ready.softState !== this.#softState) {
      this.#softState = ready.softState;
      this.emit('role', ready.softState);
    }
    if (ready.readStates.length > 0) this.emit('readStates', ready.readStates);
    if (ready.commitIndex > this.#commitIndex) {
      this.#commitIndex = ready.commitIndex;
      this.emit('commit', ready.commitIndex);
    }
  }

  #persist(ready: Ready): void {
    this.#pendingSyncs.push({ sequence: ready.sequence, messages: [...ready.messagesAfterSync] });
    if (ready.snapshot !== undefined) {
      this.#snapshotSequence = ready.sequence;
      this.emit('snapshot', ready.snapshot.index);
    }
    if (ready.entries.length > 0) this.emit('append', ready.entries);
    this.#log.append(ready.sequence, {
      snapshot: ready.snapshot,
      truncateFrom: ready.truncateFrom,
      entries: ready.entries,
      hardState: ready.hardState,
    });
  }

  /**
   * A message that needs no sync of its own may still depend on one in progress. For example, the
   * reply to a repeated append acknowledges entries that are still being written.
   */
  #sendAfterSync(messages: readonly Message[]): void {
    const last = this.#pendingSyncs.at(-1);
    if (last === undefined) this.#send(messages);
    else last.messages.push(...messages);
  }

  #load(from: LogIndex, bytesMax: number): void {
    this.#log.read(from, bytesMax).then(
      (entries) =>
        this.#run(() => {
          this.#raft.loaded(entries);
          this.emit('loaded');
        }),
      (error: unknown) => {
        if (!isMissingFileError(error)) this.#fail(error);
      },
    );
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.emit('error', error instanceof Error ? error : new Error(String(error)));
  }
}
