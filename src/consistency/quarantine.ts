// A node whose data is not that of the others: it serves no reads and takes no proposals, votes and
// logs as always, and is given a snapshot at most once an hour. That it is so survives a restart:
// the mark lies with the database (db/quarantine-mark.ts), and goes when a snapshot takes its
// place. A disk that refuses what is written here ends nothing: the node knows it all the same.
import { join } from 'node:path';
import {
  type QuarantineMark,
  readQuarantine,
  writeQuarantine,
} from '#db/storage/quarantine-mark.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { Random } from '#io/random.ts';
import { writeFileAtomically } from '#io/write-file-atomically.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import { JsonFields } from './calls.ts';
import { askSnapshotEveryMs, reimagePauseMs } from './limits.ts';

/** What it works with. */
export interface QuarantineOptions {
  readonly directory: string;
  readonly files: FileSystem;
  readonly random: Random;
  readonly wallMs: () => number;
  readonly alarms: Alarms;
  readonly log: Pick<Logger, 'error'>;
}

const fileName = 'agreement.json';
const fileBytesMax = 4096;
const formatVersion = 1;

/** What a node remembers of agreement, whatever its database; milliseconds since 1970, 0: never. */
interface Remembered {
  /** When it last took a snapshot because it differed. */
  readonly imagedMs: number;
  /** The last entry in that snapshot. */
  readonly imagedIndex: number;
  /** When the last content check ended that it knows of. */
  readonly checkedMs: number;
  /** A leader has contradicted what is committed here: see lost-history.ts. 0: none has. */
  readonly missingIndex: number;
}

/** See the head of this file. */
export class Quarantine {
  readonly #options: QuarantineOptions;
  #mark: QuarantineMark | undefined;
  /** The mark is not on the disk yet. */
  #isOwed = false;
  /** A snapshot is about to take the place of the database. */
  #isImaged = false;
  /** The last write was refused. */
  #isRefused = false;
  #remembered: Remembered;
  #heldIndex: number | undefined;
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(options: QuarantineOptions) {
    this.#options = options;
    this.#mark = readQuarantine(options.directory, options.files);
    this.#remembered = rememberedIn(options);
    this.#tell();
  }

  /** Why the data here is not served; undefined: it is. */
  get mark(): QuarantineMark | undefined {
    return this.#mark;
  }

  /** When the last content check ended, milliseconds since 1970; 0: never. */
  get checkedMs(): number {
    return this.#remembered.checkedMs;
  }

  /** From now on nothing is read here; a second reason changes nothing. */
  begin(reason: string, index: number): void {
    if (this.#mark !== undefined) return;
    this.#mark = { reason, index, sinceMs: this.#options.wallMs() };
    this.#isOwed = true;
    this.keep();
    this.#tell();
  }

  /** Writes the mark down, if the disk has refused it until now; called once a second. */
  keep(): void {
    const mark = this.#mark;
    if (mark === undefined || !this.#isOwed) return;
    this.#isOwed = !this.#write(() =>
      writeQuarantine(this.#options.directory, mark, this.#options),
    );
  }

  /** A snapshot of the entries up to `imagedIndex` takes the place of the database that differs. */
  snapshotTaken(imagedIndex: number): void {
    this.#isImaged = true;
    if (this.#mark !== undefined) this.#remember({ imagedIndex });
  }

  /** Up to here a snapshot has replaced what the log made: the log may be what was wrong. */
  get doubtedIndex(): number {
    return this.#mark === undefined ? this.#remembered.imagedIndex : 0;
  }

  /** A vacuum or a load may have made another generation: the mark goes along. */
  moved(): void {
    this.#isOwed = this.#mark !== undefined;
    this.keep();
  }

  /** Another generation may be in use. Only that of a snapshot ends a quarantine. */
  replaced(): void {
    if (!this.#isImaged) {
      this.moved();
      return;
    }
    this.#isImaged = false;
    const { directory, files, wallMs } = this.#options;
    // Only now: a snapshot that a crash has kept from being used does not count.
    if (this.#mark !== undefined) this.#remember({ imagedMs: wallMs() });
    this.#mark = readQuarantine(directory, files);
    this.#isOwed = false;
    this.#heldIndex = undefined;
    this.#tell();
  }

  /** What a node with another history has to have committed to be well again; 0: it is. */
  get missingIndex(): number {
    return this.#remembered.missingIndex;
  }

  set missingIndex(missingIndex: number) {
    if (missingIndex !== this.missingIndex) this.#remember({ missingIndex });
  }

  /** A content check ended. */
  checked(): void {
    this.#remember({ checkedMs: this.#options.wallMs() });
  }

  /** Whether a snapshot may be taken now; a clock that was set back does not forbid it for ever. */
  get maySnapshot(): boolean {
    if (this.#mark === undefined || this.#isImaged) return false;
    const sinceMs = this.#options.wallMs() - this.#remembered.imagedMs;
    return sinceMs < 0 || sinceMs >= reimagePauseMs;
  }

  /** Behind this entry the log must stay: a snapshot that was asked for goes on from there. */
  get heldIndex(): number | undefined {
    return this.#heldIndex;
  }

  /** Whether to ask for a snapshot now; true once every few seconds. */
  shouldAsk(nowMs: number, appliedIndex: number): boolean {
    if (!this.maySnapshot || nowMs - this.#askedMs < askSnapshotEveryMs) return false;
    this.#askedMs = nowMs;
    this.#heldIndex ??= appliedIndex;
    return true;
  }

  #tell(): void {
    const { alarms } = this.#options;
    if (this.#mark === undefined) alarms.clear('quarantined');
    else {
      alarms.raise(
        'quarantined',
        `this node serves no reads: ${this.#mark.reason}; it gets a snapshot of the leader's data, at most once an hour`,
      );
    }
  }

  #remember(news: Partial<Remembered>): void {
    this.#remembered = { ...this.#remembered, ...news };
    const content = Buffer.from(
      `${JSON.stringify({ version: formatVersion, ...this.#remembered })}\n`,
    );
    const path = join(this.#options.directory, fileName);
    this.#write(() => writeFileAtomically({ path, content }, this.#options));
  }

  #write(write: () => void): boolean {
    try {
      write();
      this.#isRefused = false;
    } catch (error) {
      const { log } = this.#options;
      if (!this.#isRefused) log.error({ err: error }, 'the disk refuses how the replicas stand');
      this.#isRefused = true;
    }
    return !this.#isRefused;
  }
}

/** Without the file, or with one that cannot be read: nothing was ever done. */
const rememberedIn = ({ directory, files }: QuarantineOptions): Remembered => {
  const path = join(directory, fileName);
  const nothing = { imagedMs: 0, imagedIndex: 0, checkedMs: 0, missingIndex: 0 };
  if (files.status(path) === undefined) return nothing;
  const file = files.open(path, 'read');
  try {
    const bytes = Buffer.alloc(fileBytesMax);
    const content = bytes.subarray(0, file.read(bytes, 0));
    return (
      JsonFields.from(content, (fields) => ({
        imagedMs: fields.count('imagedMs'),
        imagedIndex: fields.count('imagedIndex'),
        checkedMs: fields.count('checkedMs'),
        missingIndex: fields.count('missingIndex'),
      })) ?? nothing
    );
  } finally {
    file.close();
  }
};
