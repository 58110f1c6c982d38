// Tries the stores and files that a node takes its backups to, and restores from.
import { requireMounted } from '#backup/lineage/predecessor.ts';
import { requireWritable, tryStore } from '#backup/sharing/try-store.ts';
import { type BackupStore, describeStore } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { readIdentities, readNodeStore, readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { NodeConfig } from '#config/config.ts';
import type { SafetyReport } from '#server/admin/safety-report.ts';
import { type CheckLine, checkLine, failedLine } from './check-line.ts';

/** If the running node has tried the same store, its result counts: it has to write there. */
export const checkBackupStore = async (
  { backup, node }: NodeConfig,
  safety: SafetyReport | undefined,
  files: FileSystem,
): Promise<readonly CheckLine[]> => {
  const what = 'backup store';
  const { store: path, rebuild } = backup.auto;
  if (path === undefined) return [];
  try {
    const settings = readNodeStore(path, node, files);
    // Only a rebuild needs the key. Otherwise the operator may keep it off the node.
    if (rebuild) readIdentities(settings.identityFile, files);
    const passed = (who: string): CheckLine =>
      checkLine(what, 'ok', `${describeStore(settings)}: ${who} can list, write, read and delete`);
    if (safety?.backups?.storeFile === path) {
      const failure = safety.backups.storeFailure;
      return [
        failure ? checkLine(what, 'wrong', failure.message, failure.hint) : passed('the node'),
      ];
    }
    await tryStore(settings, async (store) => {
      await requireWritable(store);
      if (rebuild && settings.kind === 'directory') await requireMounted(store);
    });
    return [passed('this user')];
  } catch (error) {
    return [failedLine(what, error)];
  }
};

/** Writes nothing, because the store may be another cluster's. */
export const checkRestoreSource = async (
  { store: path, file, onFailure }: NodeConfig['restore']['auto'],
  hasRun: boolean,
  files: FileSystem,
): Promise<readonly CheckLine[]> => {
  const what = 'restore.auto';
  if (path === undefined && file === undefined) return [];
  if (hasRun) return [checkLine(what, 'unchecked', 'only a new cluster uses it')];
  try {
    if (path !== undefined) {
      const settings = readStoreSettings(path, files);
      readIdentities(settings.identityFile, files);
      await tryStore(settings, requireBackup);
      const detail = `${describeStore(settings)} lists backups, which were not read`;
      return [checkLine(what, 'ok', detail)];
    }
    if (files.status(file ?? '') === undefined) {
      throw new CodedError('config_invalid', `${file} does not exist`);
    }
    return [checkLine(what, 'ok', `${file} exists, and was not read`)];
  } catch (error) {
    return [{ ...failedLine(what, error), state: onFailure === 'continue' ? 'weak' : 'wrong' }];
  }
};

const requireBackup = async (store: BackupStore): Promise<void> => {
  if ((await readCatalog(store)).backups.length > 0) return;
  throw new CodedError('store_failed', `${store.description} has no backup`, {
    hint: 'Check the store file, and that a directory is mounted.',
  });
};
