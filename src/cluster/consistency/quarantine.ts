// The quarantine of a diverged node. It serves no reads or writes, still takes part in Raft, and
// requests a snapshot at most once an hour. A mark stored with the database preserves the state
// across restarts until a snapshot replaces it. If the mark cannot be written, the quarantine holds
// in memory.
import { join } from 'node:path';
import * as Type from 'typebox';
import type { FileSystem } from '#base/io/file-system.ts';
import { readStart } from '#base/io/file-system.ts';
import type { Random } from '#base/io/random.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { parseMessage } from '#base/json/schema.ts';
import { count } from '#base/json/shapes.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { planToKeepDiverged } from '#db/storage/generations.ts';
import {
  type QuarantineMark,
  readQuarantine,
  writeQuarantine,
} from '#db/storage/quarantine-mark.ts';
import { repairIntervalMs, snapshotRetryMs } from './limits.ts';

export interface QuarantineOptions {
  readonly directory: string;
  readonly files: FileSystem;
  readonly random: Random;
  readonly wallMs: () => number;
  readonly alarms: Alarms;
  readonly log: Pick<Logger, 'error'>;
}

const fileName = 'consistency.json';
const fileBytesMax = 4096;
const formatVersion = 1;

/** State that outlives the database. Times are milliseconds since 1970, or 0 for never. */
const storedState = Type.Object({
  /** When the last repair snapshot was installed. */
  repairedMs: count(),
  /** The last entry in that snapshot. */
  repairedIndex: count(),
  /** When the last content check ended. */
  checkedMs: count(),
  /** Nonzero if a leader has contradicted this node's committed log; see lost-history.ts. */
  missingIndex: count(),
});
type StoredState = Readonly<Type.Static<typeof storedState>>;

export class Quarantine {
  readonly #options: QuarantineOptions;
  #mark: QuarantineMark | undefined;
  /** The mark has yet to be written to disk. */
  #isMarkUnsaved = false;
  /** A snapshot is about to replace the database. */
  #isSnapshotPending = false;
  #lastWriteFailed = false;
  #state: StoredState;
  #heldIndex: number | undefined;
  #requestedMs = Number.NEGATIVE_INFINITY;

  constructor(options: QuarantineOptions) {
    this.#options = options;
    this.#mark = readQuarantine(options.directory, options.files);
    this.#state = readState(options);
    this.#updateAlarm();
  }

  /** The reason for the quarantine; undefined if there is none. */
  get mark(): QuarantineMark | undefined {
    return this.#mark;
  }

  /** When the last content check ended, in milliseconds since 1970, or 0. */
  get checkedMs(): number {
    return this.#state.checkedMs;
  }

  /** Enters quarantine. Does nothing if the node is already in it. */
  begin(reason: string, index: number): void {
    if (this.#mark !== undefined) return;
    this.#mark = { reason, index, sinceMs: this.#options.wallMs() };
    this.#isMarkUnsaved = true;
    this.saveMark();
    this.#updateAlarm();
  }

  /** Writes the mark if it is not on disk yet. Called once a second. */
  saveMark(): void {
    const mark = this.#mark;
    if (mark === undefined || !this.#isMarkUnsaved) return;
    this.#isMarkUnsaved = !this.#tryWrite(() =>
      writeQuarantine(this.#options.directory, mark, this.#options),
    );
  }

  /** Called before a snapshot that ends at `repairedIndex` replaces the database. */
  onSnapshotAccepted(repairedIndex: number): void {
    this.#isSnapshotPending = true;
    if (this.#mark === undefined) return;
    this.#updateState({ repairedIndex });
    this.#tryWrite(() => planToKeepDiverged(this.#options.directory, this.#options));
  }

  /** Log entries up to this index are suspect: they may have caused the repaired divergence. */
  get suspectIndex(): number {
    return this.#mark === undefined ? this.#state.repairedIndex : 0;
  }

  /** Copies the mark to the new generation after a vacuum or a load. */
  onGenerationChanged(): void {
    this.#isMarkUnsaved = this.#mark !== undefined;
    this.saveMark();
  }

  /** Called when the database may have been replaced. Only a snapshot ends the quarantine. */
  onWriterStarted(): void {
    if (!this.#isSnapshotPending) {
      this.onGenerationChanged();
      return;
    }
    this.#isSnapshotPending = false;
    const { directory, files, wallMs } = this.#options;
    // Recorded late, so that a snapshot lost in a crash does not count against the hourly limit.
    if (this.#mark !== undefined) this.#updateState({ repairedMs: wallMs() });
    this.#mark = readQuarantine(directory, files);
    this.#isMarkUnsaved = false;
    this.#heldIndex = undefined;
    this.#updateAlarm();
  }

  /** The commit index at which a node with lost history has recovered; otherwise 0. */
  get missingIndex(): number {
    return this.#state.missingIndex;
  }

  set missingIndex(missingIndex: number) {
    if (missingIndex !== this.missingIndex) this.#updateState({ missingIndex });
  }

  /** Records the end of a content check. */
  recordCheck(): void {
    this.#updateState({ checkedMs: this.#options.wallMs() });
  }

  /** Whether a repair snapshot is needed, and allowed now. */
  get maySnapshot(): boolean {
    return this.#mark !== undefined && !this.#isSnapshotPending && this.mayRepair;
  }

  /** Whether the hourly limit allows a repair. A clock that was set back does not block one. */
  get mayRepair(): boolean {
    const sinceMs = this.#options.wallMs() - this.#state.repairedMs;
    return sinceMs < 0 || sinceMs >= repairIntervalMs;
  }

  /** The log after this index must be kept, because the requested snapshot continues from it. */
  get heldIndex(): number | undefined {
    return this.#heldIndex;
  }

  /** Whether to ask for a snapshot now; true once every few seconds. */
  shouldRequestSnapshot(nowMs: number, appliedIndex: number): boolean {
    if (!this.maySnapshot || nowMs - this.#requestedMs < snapshotRetryMs) return false;
    this.#requestedMs = nowMs;
    this.#heldIndex ??= appliedIndex;
    return true;
  }

  #updateAlarm(): void {
    const { alarms } = this.#options;
    if (this.#mark === undefined) alarms.clear('quarantined');
    else {
      alarms.raise(
        'quarantined',
        `this node serves no reads: ${this.#mark.reason}; it will install a snapshot of the leader's data, at most once an hour`,
      );
    }
  }

  #updateState(change: Partial<StoredState>): void {
    this.#state = { ...this.#state, ...change };
    const content = Buffer.from(`${JSON.stringify({ version: formatVersion, ...this.#state })}\n`);
    const path = join(this.#options.directory, fileName);
    this.#tryWrite(() => writeFileAtomically({ path, content }, this.#options));
  }

  #tryWrite(write: () => void): boolean {
    try {
      write();
      this.#lastWriteFailed = false;
    } catch (error) {
      const { log } = this.#options;
      if (!this.#lastWriteFailed)
        log.error({ err: error }, 'cannot write the consistency state to disk');
      this.#lastWriteFailed = true;
    }
    return !this.#lastWriteFailed;
  }
}

/** A missing or malformed file yields the initial state. */
const readState = ({ directory, files }: QuarantineOptions): StoredState => {
  const path = join(directory, fileName);
  const initial = { repairedMs: 0, repairedIndex: 0, checkedMs: 0, missingIndex: 0 };
  if (files.status(path) === undefined) return initial;
  return parseMessage(storedState, readStart(path, fileBytesMax, files).toString()) ?? initial;
};
