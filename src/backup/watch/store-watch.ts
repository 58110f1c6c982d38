// Has the leader's store inspected once a minute. It raises the alarms, tells the archiver which
// ranges were seen, and asks for a new backup if the newest state is at risk. An inspection also
// brings the store's copy of the deny list up to date.
import { EventEmitter } from 'node:events';
import { isDeepStrictEqual } from 'node:util';
import type { Archiver, SessionInspection } from '#backup/archive/archiver.ts';
import type { BackupContext } from '#backup/backup-context.ts';
import { discardHint } from '#backup/forks/histories.ts';
import type { DenyList } from '#backup/lineage/denials.ts';
import type { Damage } from '#backup/store/damage.ts';
import type { Backup } from '#backup/store/object-names.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import type { LeaderTask } from '#replication/leader-tasks.ts';
import type { Inspection } from './inspect-store.ts';

/** From the end of one inspection to the next. */
const intervalMs = 60_000;
const retryMs = 15_000;
/** The delay while a backup is ahead of the archive, which splits the newest range. */
const catchUpMs = 2000;
/** An inspection that takes longer raises the alarm. */
const inspectionMsMax = 120_000;

export interface StoreWatchOptions extends BackupContext {
  readonly archiver: Archiver;
  readonly keepForMs: StoreWatch['keepForMs'];
  readonly denyList?: () => DenyList;
}

/**
 * Emits `repair` with the name of the newest backup, if another is needed although none is due, and
 * `resolved` when a fork has ended.
 */
export class StoreWatch extends EventEmitter<{ repair: [newest: string]; resolved: [] }> {
  /** Whether the last inspection saw a backup of this cluster, and its record. */
  isRecorded = false;
  /** The period of retention, which may turn out to be inherited. Undefined: forever. */
  keepForMs: number | undefined;
  readonly #options: StoreWatchOptions;
  readonly #task: LeaderTask;
  /** The backups of the last listing. */
  #backups: readonly Backup[] = [];
  /** What a drill or retention has found since the last inspection. */
  #corrupt: readonly Damage[] | undefined;
  #isForked = false;
  /** That of the last inspection. */
  #denyList: DenyList | undefined;

  constructor(options: StoreWatchOptions) {
    super();
    this.#options = options;
    this.keepForMs = options.keepForMs;
    this.#task = options.tasks.add({
      mayRun: options.mayRun,
      isReady: () => options.archiver.timeline !== undefined,
      run: () => this.#inspect(),
      timeoutMs: inspectionMsMax,
      retry: { firstMs: retryMs },
      failure: 'the backup store cannot be checked',
      alarms: ['store_failed', 'backup_damaged', 'archive_forked'],
    });
    options.archiver.on('started', () => this.inspectSoon());
    options.archiver.on('forked', () => this.inspectSoon());
    options.archiver.on('moved', () => {
      this.#backups = [];
      this.#corrupt = undefined;
    });
  }

  /** The keys of the section `backups` of `/status`. */
  status() {
    const { damage } = this.#options.archiver.findings;
    return { damage: damage.map(({ message }) => message) };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const value = this.#options.archiver.findings.damage.length;
    return [{ name: 'stockade_backup_damaged_objects', labels: {}, value }];
  }

  /** Call it when the store has changed. */
  inspectSoon(): void {
    this.#task.runNow();
  }

  /** Call it when a cluster record has been committed. */
  noteRecord(): void {
    const { denied } = this.#options.denyList?.() ?? {};
    if (!isDeepStrictEqual(denied, this.#denyList?.denied)) this.#task.runBy(0);
  }

  /** The objects that are known to be corrupt. */
  get corrupt(): readonly Damage[] {
    return this.#knownDamage().filter(({ kind }) => kind === 'corrupt');
  }

  /** Replaces the list of corrupt objects. */
  setCorrupt(corrupt: readonly Damage[]): void {
    this.#corrupt = corrupt;
    this.inspectSoon();
  }

  /** Asks for a backup to succeed the newest one that was seen. */
  requestRepair(): void {
    this.emit('repair', this.#backups.at(-1)?.name ?? '');
  }

  /** Returns the delay until the next inspection. */
  async #inspect(): Promise<number> {
    const { archiver, alarms, clock } = this.#options;
    const { keepForMs } = this;
    const corrupt = this.#corrupt;
    const keptFromMs = keepForMs === undefined ? 0 : clock.wallMs() - keepForMs;
    const damage = this.#knownDamage();
    const { record } = this.#options.identity();
    const denyList = this.#options.denyList?.();
    this.#denyList = denyList;
    const expected = { backups: this.#backups, damage, keptFromMs, record, denyList };
    const result = await archiver.inspect(expected);
    if (result === undefined) return retryMs;
    if (this.#corrupt === corrupt) this.#corrupt = undefined;
    this.#report(result);
    this.isRecorded = result.isRecorded;
    this.#reportFork(result);
    if (result.removeError === '') alarms.clear('store_failed');
    else alarms.raise('store_failed', `merged segments are not deleted: ${result.removeError}`);
    if (result.isAhead) return catchUpMs;
    // An operator who discards a history waits for the alarm to clear.
    return result.hasOtherHistory ? retryMs : intervalMs;
  }

  #reportFork({ fork, hasOtherHistory }: SessionInspection): void {
    const { archiver, alarms } = this.#options;
    const wasForked = this.#isForked;
    this.#isForked = fork !== '' || hasOtherHistory;
    if (hasOtherHistory) {
      alarms.raise(
        'archive_forked',
        `the store holds another history of this cluster. This cluster writes timeline ${archiver.timeline}, and stockade backups lists the others. Nothing expires, a restore needs --timeline, and a rebuild would be refused. If this cluster was started from a disk snapshot or an empty directory, it lacks the writes of the other timeline: restore that before you discard anything. Otherwise a copy of a node has run. ${discardHint}`,
      );
    } else if (fork !== '') alarms.raise('archive_forked', fork);
    else alarms.clear('archive_forked');
    if (wasForked && !this.#isForked) this.emit('resolved');
  }

  #knownDamage(): Inspection['damage'] {
    const { damage } = this.#options.archiver.findings;
    if (this.#corrupt === undefined) return damage;
    return [
      ...damage.filter(({ kind }) => kind === 'missing'),
      ...this.#corrupt.map((found) => ({
        ...damage.find(({ name }) => name === found.name),
        ...found,
      })),
    ];
  }

  #report({ backups, damage, openDamage, needsBackup, forged }: SessionInspection): void {
    const { archiver, alarms } = this.#options;
    this.#backups = backups;
    archiver.findings.damage = damage;
    const newest = openDamage.at(-1);
    if (forged.length > 0) {
      alarms.raise(
        'backup_damaged',
        `the backup ${forged.at(-1)} claims entries beyond the log, and hides later writes from a restore. Delete it and its manifest from the store, and replace the node that the manifest names.`,
      );
    } else if (newest === undefined) alarms.clear('backup_damaged');
    else {
      const others = openDamage.length > 1 ? `, and ${openDamage.length - 1} more` : '';
      const effect = needsBackup
        ? 'A new backup is being taken.'
        : 'The newest state can still be restored.';
      alarms.raise('backup_damaged', `${newest.message}${others}. ${effect}`);
    }
    if (needsBackup) this.requestRepair();
  }
}
