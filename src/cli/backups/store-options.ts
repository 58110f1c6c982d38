// The options of the commands that read a backup store.

import { resolve } from 'node:path';
import { InvalidArgumentError, Option } from '@commander-js/extra-typings';
import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { readStoreSettings, withPatientStore } from '#backup/store/open-store.ts';
import { commandPatienceMs } from '#backup/store/patient-store.ts';
import { integerIn } from '#base/command-line/parsers.ts';
import { report } from '#base/command-line/process-io.ts';
import { applyConfinement } from '#base/confinement/protections.ts';
import { CodedError } from '#base/errors.ts';
import { systemClock } from '#base/io/clock.ts';
import { useExtensions } from '#base/io/extension-list.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';
import { parseTimeMs, timeFormat } from '#base/io/time-text.ts';
import { parseDurationMs } from '#base/text/duration.ts';
import { configFileOf } from '#cli/cluster/node-directory.ts';
import { readTargetConfig } from '#cli/node-config.ts';
import { findTarget, type TargetOptions } from '#cli/target.ts';

type StoreOptions = TargetOptions & {
  readonly store?: string | undefined;
  readonly identity?: string | undefined;
};

export const storeOption = new Option(
  '--store <PATH>',
  "a store file (docs/guides/backups.md), or a directory of backups (default: the node's store)",
);
export const identityOption = new Option(
  '--identity <FILE>',
  'age private key file for an encrypted backup',
);
export const clusterOption = new Option(
  '--cluster <ID>',
  'the cluster, if the store holds several',
);
export const timelineOption = new Option('--timeline <N>', 'only this timeline').argParser(
  integerIn(1),
);

/** Makes replay use the extensions and the confinement of a node, if one is named. */
export const useExtensionsOf = (options: StoreOptions): void => {
  // With --store alone, the command may run on a machine that has no node.
  const isNamed = (options.data ?? options.config ?? options.server) !== undefined;
  if (options.store !== undefined && !isNamed) return;
  const { db, node } = readConfig(options);
  useExtensions(db.extensions);
  applyConfinement(node.confinement, []);
};

/** Parses a time, or a duration that has passed, to milliseconds since the Unix epoch. */
export const parseMoment = (text: string): number => {
  const agoMs = parseDurationMs(text);
  const ms = agoMs === undefined ? parseTimeMs(text) : systemClock.wallMs() - agoMs;
  if (ms !== undefined) return ms;
  throw new InvalidArgumentError(`Use ${timeFormat}, or how long ago, as in 10m.`);
};

/**
 * The store of `--store`, or else that of the node. `--identity` overrides its key file.
 *
 * @throws CodedError `config_invalid`, or `usage` if there is no store
 */
export const findStore = (options: StoreOptions): StoreSettings => {
  const { store = readConfig(options).backup.auto.store, identity } = options;
  if (store === undefined) throw noStoreError('the node has no backup.auto.store');
  const path = followLink(resolve(store));
  const settings: StoreSettings =
    systemFiles.status(path)?.kind === 'directory'
      ? { kind: 'directory', path }
      : readStoreSettings(resolve(store), systemFiles);
  return { ...settings, ...(identity !== undefined && { identityFile: resolve(identity) }) };
};

/** Runs `work` with a store, and says on standard error when it has to wait for the store. */
export const useStore = <Value>(
  settings: StoreSettings,
  work: (store: BackupStore) => Promise<Value>,
): Promise<Value> =>
  withPatientStore(settings, { limitMs: commandPatienceMs, onWait: report }, work);

const readConfig = (options: StoreOptions) => {
  const target = findTarget(options);
  const path = configFileOf(target);
  if (options.store === undefined && systemFiles.status(path) === undefined)
    throw noStoreError(`there is no ${path}`);
  return readTargetConfig(target);
};

const noStoreError = (reason: string): CodedError =>
  new CodedError('usage', `--store is missing, and ${reason}`, {
    hint: 'Give --store FILE, or name a node that has backups with --data DIR.',
  });
