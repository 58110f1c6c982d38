// Snapshots on the leader: followers whose next entry is no longer in the log get one, at most two
// at once, those that ask meanwhile share it. Tells the core how each ended; one that failed is
// tried again after a pause, because the core would ask again at once.
import { snapshotFormatVersion } from '#db/snapshot/snapshot-file.ts';
import { indicatesCorruption } from '#db/sqlite/damage.ts';
import type { NodeName } from '#identity/node-name.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { SnapshotEnd, Transport } from '#transport/transport.ts';
import {
  alarmFromPauseMs,
  alarmLastsMs,
  makeDeadlineMs,
  makeSnapshotOf,
  readSnapshot,
  retryFirstMs,
  retryMaxMs,
  type SnapshotMade,
  type SnapshotOrder,
  snapshotsOutMax,
} from './snapshot-rpc.ts';

/** What sending needs of the node. */
export interface SnapshotSenderOptions {
  readonly directory: string;
  readonly log: Logger;
  readonly transport: Pick<Transport, 'sendSnapshot'>;
  /** The present term, while this node leads. */
  readonly ledTerm: () => number | undefined;
  /** The data here is known to be wrong: whoever took it would count it as right. */
  readonly isQuarantined: () => boolean;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  /** The database here is damaged, as was found in making a snapshot for that node. */
  readonly onDamaged: (needy: NodeName) => void;
  /** The snapshot for the node was taken, or cannot be sent. */
  readonly onEnd: (to: NodeName, sent: boolean) => void;
}

interface Transfer {
  readonly maker: SnapshotMaker;
  giveUp: () => void;
}

const quarantined = 'the data of this node is quarantined';

/** See the head of this file. */
export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  /** Followers without a snapshot yet, and the applied index when they asked, first come first. */
  readonly #waiting = new Map<NodeName, number>();
  readonly #running = new Map<NodeName, Transfer>();
  readonly #retries = new Map<NodeName, { pauseMs: number; timer: NodeJS.Timeout | undefined }>();
  #maker: SnapshotMaker | undefined;
  #askedIndex = 0;
  /** When the last maker's process is gone. */
  #idle: Promise<unknown> = Promise.resolve();
  #stopped = false;
  #alarm: { readonly to: NodeName; readonly timer: NodeJS.Timeout } | undefined;

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /**
   * Behind this entry the log must stay: who takes a snapshot goes on from there. The snapshot may
   * hold more, but the core looks behind what it asked for.
   */
  get heldIndex(): number | undefined {
    const held = [...this.#waiting.values()];
    if (this.#maker !== undefined) held.push(this.#askedIndex);
    return held.length === 0 ? undefined : Math.min(...held);
  }

  /** The core asks for a snapshot; `appliedIndex` is what the database holds at least. */
  request(to: NodeName, appliedIndex: number): void {
    if (this.#stopped || this.#running.has(to) || this.#waiting.has(to)) return;
    if (this.#retries.get(to)?.timer !== undefined) return;
    if (this.#options.isQuarantined()) {
      this.#retryLater(to, quarantined);
      return;
    }
    this.#options.log.info({ to }, 'a follower needs a snapshot');
    this.#waiting.set(to, appliedIndex);
    this.#next();
  }

  /** Gives everything up. */
  stop(): void {
    this.#stopped = true;
    this.#waiting.clear();
    for (const { timer } of this.#retries.values()) clearTimeout(timer);
    for (const { giveUp } of [...this.#running.values()]) giveUp();
    this.#maker?.release();
  }

  #next(): void {
    for (const [to, appliedIndex] of this.#waiting) {
      if (this.#running.size >= snapshotsOutMax) return;
      this.#waiting.delete(to);
      const transfer = {
        maker: this.#makerFor(appliedIndex, this.#retries.has(to)),
        giveUp: () => undefined,
      };
      this.#running.set(to, transfer);
      void this.#send(to, transfer);
    }
  }

  /** The snapshot that is under way, or a new one; behind one that failed, of checked pages. */
  #makerFor(appliedIndex: number, checks: boolean): SnapshotMaker {
    if (this.#maker === undefined) {
      this.#askedIndex = appliedIndex;
      this.#maker = new SnapshotMaker(
        { directory: this.#options.directory, checks },
        this.#idle,
        this.#options.log,
      );
      this.#idle = this.#maker.ended;
    }
    return this.#maker;
  }

  async #send(to: NodeName, transfer: Transfer): Promise<void> {
    const made = await transfer.maker.made;
    const fail = (reason: string): void => this.#ended(to, transfer, { kind: 'failed', reason });
    // Its receiver takes the sender for the leader of that term.
    const senderTerm = this.#options.ledTerm();
    if (made.kind === 'failed' && indicatesCorruption(made.reason)) this.#options.onDamaged(to);
    if (made.kind === 'failed') fail(made.reason);
    else if (this.#stopped) fail('this node is stopping');
    else if (senderTerm === undefined) fail('this node leads no more');
    else if (this.#options.isQuarantined()) fail(quarantined);
    else {
      transfer.giveUp = this.#options.transport.sendSnapshot(to, {
        announcement: { ...made.offer, formatVersion: snapshotFormatVersion, senderTerm },
        read: (position, bytes) =>
          this.#options.isQuarantined()
            ? Promise.reject(new Error(quarantined))
            : transfer.maker.read(position, bytes),
        onEnd: (end) => this.#ended(to, transfer, end),
      });
    }
  }

  #ended(to: NodeName, { maker }: Transfer, end: SnapshotEnd): void {
    this.#running.delete(to);
    if ([...this.#running.values()].every((other) => other.maker !== maker)) {
      maker.release();
      if (this.#maker === maker) this.#maker = undefined;
    }
    if (this.#stopped) return;
    if (end.kind === 'taken') {
      this.#retries.delete(to);
      if (this.#alarm?.to === to) this.#callOff();
      this.#options.log.info({ to }, 'a follower has taken the snapshot');
      this.#options.onEnd(to, true);
    } else {
      this.#retryLater(to, end.reason);
    }
    this.#next();
  }

  #retryLater(to: NodeName, reason: string): void {
    const pauseMs = Math.min((this.#retries.get(to)?.pauseMs ?? 0) * 2 || retryFirstMs, retryMaxMs);
    this.#options.log.warn({ to, reason, pauseMs }, 'a snapshot was not taken; it is tried again');
    const timer = setTimeout(() => {
      this.#retries.set(to, { pauseMs, timer: undefined });
      this.#options.onEnd(to, false);
      if (this.#options.ledTerm() === undefined) this.#callOff();
    }, pauseMs);
    this.#retries.set(to, { pauseMs, timer });
    if (pauseMs < alarmFromPauseMs) return;
    const advice = 'see "A follower gets no snapshot" in docs/DISASTERS.md';
    this.#options.alarms.raise('snapshot_failed', `${to} cannot catch up: ${reason}; ${advice}`);
    clearTimeout(this.#alarm?.timer);
    this.#alarm = { to, timer: setTimeout(() => this.#callOff(), alarmLastsMs).unref() };
  }

  #callOff(): void {
    clearTimeout(this.#alarm?.timer);
    this.#alarm = undefined;
    this.#options.alarms.clear('snapshot_failed');
  }
}

// One snapshot on the leader: made once, read by every transfer that sends it, gone with the last.

const gone = new Error('the snapshot is gone');

/** See the head of this file. */
export class SnapshotMaker {
  /** Never rejects. */
  readonly made: Promise<SnapshotMade>;
  /** Resolves when its process is gone, and its files with it. */
  readonly ended: Promise<unknown>;
  #process: Job | undefined;
  #released = false;
  readonly #log: Logger;

  /** Begins when `previous` is over: they share a directory. */
  constructor(order: SnapshotOrder, previous: Promise<unknown>, log: Logger) {
    this.#log = log;
    const started = previous.then(() => {
      if (this.#released) return undefined;
      this.#process = startJob(new URL('./maker-main.ts', import.meta.url), 'stockade-snapshot');
      return this.#process;
    });
    this.ended = started.then((running) => running?.ended);
    this.made = started.then((running) =>
      running === undefined ? { kind: 'failed', reason: 'given up' } : this.#make(running, order),
    );
  }

  /** A chunk of the snapshot; rejects when the process is gone. */
  read(position: number, bytes: number): Promise<Uint8Array> {
    return this.#process?.channel.ask(readSnapshot, { position, bytes }) ?? Promise.reject(gone);
  }

  /** Nobody reads it any more. */
  release(): void {
    this.#released = true;
    this.#process?.release();
  }

  async #make({ channel }: Job, order: SnapshotOrder): Promise<SnapshotMade> {
    const timer = setTimeout(() => this.release(), makeDeadlineMs);
    const made = await channel
      .ask(makeSnapshotOf, order)
      .catch((): SnapshotMade => ({ kind: 'failed', reason: 'the process that makes it ended' }));
    clearTimeout(timer);
    if (made.kind === 'made') {
      this.#log.info({ ...made.offer, readMs: Math.round(made.readMs) }, 'a snapshot was made');
    }
    return made;
  }
}
