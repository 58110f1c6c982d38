// Validates the settings for scheduled backups and for the restore at cluster creation.

import { parseDurationMs } from '#duration.ts';
import { configError } from './setting.ts';

/** Scheduled backups. */
export interface BackupConfig {
  readonly intervalMs: number;
  /** Path of the store's configuration file (mode 0600). */
  readonly storeFile: string;
  readonly compress: boolean;
  readonly vacuum: boolean;
  readonly readBack: boolean;
  /** Retention. A count of 0 and an undefined age mean no limit. */
  readonly keep: { readonly count: number; readonly ageMs: number | undefined };
}

/** The backup from which a new cluster starts. */
export interface RestoreConfig {
  readonly from:
    | { readonly kind: 'file'; readonly path: string }
    | { readonly kind: 'store'; readonly storeFile: string; readonly name: string | undefined };
  /** Start with an empty database if the restore fails. */
  readonly continueOnFailure: boolean;
}

/** Returns undefined if backups are off. @throws CodedError `config_invalid` */
export const parseBackupConfig = (text: (key: string) => string): BackupConfig | undefined => {
  const intervalMs = parseDurationMs(text('backup.auto.interval'));
  const storeFile = text('backup.auto.store');
  if (intervalMs === undefined && storeFile === '') return undefined;
  if (intervalMs === undefined || storeFile === '') {
    throw configError(
      'backup.auto.store and backup.auto.interval must be set together',
      'Set both the store file and the interval, for example 1h.',
    );
  }
  return {
    intervalMs,
    storeFile,
    compress: text('backup.auto.compress') === 'true',
    vacuum: text('backup.auto.vacuum') === 'true',
    readBack: text('backup.auto.readBack') === 'true',
    keep: {
      count: Number(text('backup.auto.keep')),
      ageMs: parseDurationMs(text('backup.auto.keepFor')),
    },
  };
};

/** Returns undefined if no restore is configured. @throws CodedError `config_invalid` */
export const parseRestoreConfig = (text: (key: string) => string): RestoreConfig | undefined => {
  const [path, storeFile, name] = [
    text('restore.auto.file'),
    text('restore.auto.store'),
    text('restore.auto.name'),
  ];
  if (path !== '' && storeFile !== '') {
    throw configError('restore.auto.file and restore.auto.store are both set', 'Set one of them.');
  }
  if (name !== '' && storeFile === '') {
    throw configError('restore.auto.name is set without restore.auto.store', 'Set the store, too.');
  }
  const continueOnFailure = text('restore.auto.onFailure') === 'continue';
  if (path !== '') return { from: { kind: 'file', path }, continueOnFailure };
  if (storeFile === '') return undefined;
  const from = { kind: 'store', storeFile, name: name === '' ? undefined : name } as const;
  return { from, continueOnFailure };
};
