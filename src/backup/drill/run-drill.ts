// One restore drill: checks that a restore would choose this cluster's history, replays its last
// two stages as `stockade backups verify` does, and compares the checksums of a share of the rest.

import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { type ReplayOptions, restoreUnhashed } from '#backup/restore/replay.ts';
import { selectHistory } from '#backup/restore/target.ts';
import { replayStage, type Stage, stagesOf, verifyStages } from '#backup/restore/verify.ts';
import { writeObject } from '#backup/store/backup-store.ts';
import { type Catalog, inLogOrder, readCatalog, withoutObjects } from '#backup/store/catalog.ts';
import { type Damage, findCorruption, missingBackup } from '#backup/store/damage.ts';
import {
  type Backup,
  readManifest,
  type Segment,
  shortClusterId,
} from '#backup/store/object-names.ts';
import { CodedError, describeFailure, type ErrorCode } from '#base/errors.ts';
import { timeUntilDueMs } from '#base/io/clock.ts';
import { toJobError } from '#base/ipc/job.ts';
import { removeBackupFile } from '#db/backup/backup-path.ts';

/** This many consecutive drills check every object. */
const roundsPerRotation = 7;
/** A replay needs room for the database, and for a second one during a VACUUM or a load. */
const spaceFactor = 2;

export interface DrillTask {
  readonly cluster: string;
  /** Selects the share of the older objects. Each drill has the next number. */
  readonly round: number;
  /** The objects that were corrupt before. They are checked again, and not replayed. */
  readonly corrupt: readonly string[];
  /** Until this is `intervalMaxMs` old, only a new backup is a reason to restore again. */
  readonly lastRestore?: DrillRestore | undefined;
  readonly intervalMaxMs?: number | undefined;
}

/** When a drill restored, in milliseconds since the Unix epoch, and the newest backup then. */
interface DrillRestore {
  readonly atMs: number;
  readonly backup: string;
}

export interface DrillOptions extends ReplayOptions {
  /** Whether the node has enough free space if this many bytes are written. */
  readonly hasSpaceFor: (bytes: number) => boolean;
  /** Whether the node's log shows that a segment is of another history. */
  readonly isForeign: (segment: Segment) => Promise<boolean>;
}

export interface DrillResult {
  /** `checksums`: the objects are encrypted, and there is no key to replay them with. */
  readonly checked: 'restore' | 'checksums';
  /** With `intervalMaxMs`: the `lastRestore` for the next drill. */
  readonly restore?: DrillRestore;
  /** All objects that are known to be corrupt. */
  readonly corrupt: readonly Damage[];
  /** Absent if the drill succeeded. `corrupt` means new damage, or a damaged newest backup. */
  readonly fault?: { readonly code: ErrorCode | 'corrupt'; readonly message: string };
}

type StoreObject = Backup | Segment;

const objectsOf = ({ run, backup, next, lastIndex }: Stage): readonly StoreObject[] => [
  backup,
  ...run.segments.filter((one) => one.lastIndex > backup.index && one.firstIndex <= lastIndex),
  ...(next === undefined ? [] : [next]),
];

const roundOf = (name: string): number =>
  createHash('sha256').update(name).digest().readUInt32BE() % roundsPerRotation;

class Drill {
  readonly #task: DrillTask;
  readonly #options: DrillOptions;
  readonly #corrupt = new Map<string, Damage>();
  readonly #compared = new Set<string>();
  #checked: DrillResult['checked'] = 'restore';
  #restore: DrillRestore | undefined;

  constructor(task: DrillTask, options: DrillOptions) {
    this.#task = task;
    this.#options = options;
  }

  async run(): Promise<DrillResult> {
    const { round, corrupt: known } = this.#task;
    const catalog = await this.#list();
    const { backups, segments } = catalog;
    await this.#compareChecksums(
      [...backups, ...segments].filter(
        ({ name }) => known.includes(name) || roundOf(name) === round % roundsPerRotation,
      ),
    );
    const error = (await this.#verifyNewest()) ?? (await this.#probe());
    const corrupt = [...this.#corrupt.values()];
    const result = {
      checked: this.#checked,
      ...(this.#restore && { restore: this.#restore }),
      corrupt,
    };
    const found =
      corrupt.findLast(({ name }) => !known.includes(name)) ??
      (error ? undefined : this.#damageOfNewest(catalog));
    if (found) return { ...result, fault: { code: 'corrupt', message: `${found.message}.` } };
    if (error) return { ...result, fault: { code: error.code, message: describeFailure(error) } };
    return result;
  }

  /** The replay leaves out damaged backups, and may have succeeded from an earlier one. */
  #damageOfNewest({ backups, lost }: Catalog): Damage | undefined {
    const newest = [...backups, ...lost].sort(inLogOrder).at(-1);
    if (newest === undefined) return undefined;
    return lost.includes(newest) ? missingBackup(newest) : this.#corrupt.get(newest.name);
  }

  async #list(): Promise<Catalog> {
    const catalog = await readCatalog(this.#options.store, this.#task.cluster);
    return withoutObjects(catalog, new Set(this.#corrupt.keys()));
  }

  /** Returns the last fault, which is the closest to the newest state. */
  async #verifyNewest(): Promise<CodedError | undefined> {
    const list = () => this.#list();
    const catalog = await list();
    const wrongChoice = await this.#requireOwnHistory(catalog).catch(toJobError);
    if (wrongChoice instanceof CodedError) return wrongChoice;
    const stages = stagesOf(catalog).slice(-2);
    const { lastRestore, intervalMaxMs } = this.#task;
    const backup = stages.at(-1)?.backup.name ?? '';
    const isSkipped = this.#maySkipRestore(backup);
    const atMs = Math.floor(this.#options.effects.clock.wallMs());
    if (intervalMaxMs !== undefined) this.#restore = isSkipped ? lastRestore : { atMs, backup };
    const results = isSkipped
      ? verifyStages(stages.slice(-1), list, (stage) => this.#compareStage(stage))
      : verifyStages(stages, list, (stage) => this.#verify(stage));
    let error: CodedError | undefined;
    for await (const result of results) {
      if (result instanceof CodedError) error = result;
    }
    return error;
  }

  #maySkipRestore(newestBackup: string): boolean {
    const { lastRestore, intervalMaxMs } = this.#task;
    if (lastRestore?.backup !== newestBackup || intervalMaxMs === undefined) return false;
    const nowMs = this.#options.effects.clock.wallMs();
    return timeUntilDueMs(lastRestore.atMs, intervalMaxMs, nowMs) > 0;
  }

  async #compareStage(stage: Stage): Promise<Stage> {
    await this.#compareChecksums(objectsOf(stage));
    return stage;
  }

  /** The replay then compares the entries with the digest in the segment's name. */
  async #requireOwnHistory(catalog: Catalog): Promise<void> {
    if (catalog.runs.length === 0) return;
    const last = selectHistory(catalog, { cluster: this.#task.cluster }).at(-1)?.segments.at(-1);
    if (last === undefined || !(await this.#options.isForeign(last))) return;
    throw new CodedError(
      'not_found',
      `a restore would return another history: entry ${last.lastIndex} of timeline ${last.timeline} is not this cluster's`,
    );
  }

  async #verify(stage: Stage): Promise<Stage> {
    const objects = objectsOf(stage);
    const needed = objects.filter((object) => object !== stage.next);
    if (this.#options.identities.length === 0 && needed.some(({ name }) => name.endsWith('.age'))) {
      this.#checked = 'checksums';
      await this.#compareChecksums(objects);
      return stage;
    }
    try {
      await this.#replay(stage);
      return stage;
    } catch (error) {
      // Find the object that is at fault, if one is.
      await this.#compareChecksums(objects);
      throw error;
    }
  }

  async #replay(stage: Stage): Promise<void> {
    const { store, path, effects, onProgress } = this.#options;
    const { databaseBytes } = await readManifest(store, stage.backup.name);
    this.#requireSpace(spaceFactor * databaseBytes);
    // After the newest backup, there is no content to compare with.
    const replay = stage.next === undefined ? restoreUnhashed : replayStage;
    await replay(stage, {
      ...this.#options,
      onProgress: (progress) => {
        // The node's own files grow meanwhile, and take precedence.
        this.#requireSpace(0);
        onProgress(progress);
      },
    });
    removeBackupFile(path, effects.files);
  }

  #requireSpace(bytes: number): void {
    const { hasSpaceFor, path } = this.#options;
    if (hasSpaceFor(bytes)) return;
    throw new CodedError('disk_full', `${dirname(path)} has too little space for a replay`, {
      hint: 'Free some disk space, or set backup.auto.drillInterval to off.',
    });
  }

  async #compareChecksums(objects: readonly StoreObject[]): Promise<void> {
    for (const object of objects) {
      if (this.#compared.has(object.name)) continue;
      const damage = await findCorruption(this.#options.store, object);
      if (damage !== undefined) this.#corrupt.set(object.name, damage);
      this.#compared.add(object.name);
    }
  }

  /** An idle cluster makes no other upload or deletion, and would not learn that they fail. */
  async #probe(): Promise<CodedError | undefined> {
    const { store } = this.#options;
    const name = `stockade-probe-${shortClusterId(this.#task.cluster)}`;
    try {
      await writeObject(store, name, Buffer.from('Stockade checks that it may write here.\n'));
      await store.remove(name);
      return undefined;
    } catch (error) {
      return toJobError(error);
    }
  }
}

/** @throws CodedError `store_failed`, `format_too_new` */
export const runDrill = (task: DrillTask, options: DrillOptions): Promise<DrillResult> =>
  new Drill(task, options).run();
