// The options of the commands that read a backup store.

import { resolve } from 'node:path';
import { InvalidArgumentError, Option } from '@commander-js/extra-typings';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import { integerIn } from '#command-line/parsers.ts';
import { applyConfinement } from '#confinement/protections.ts';
import { systemClock } from '#io/clock.ts';
import { useExtensions } from '#io/extension-list.ts';
import { systemFiles } from '#io/file-system.ts';
import { parseTimeMs, timeFormat } from '#io/time-text.ts';
import { parseDurationMs } from '#text/duration.ts';

export const storeOption = new Option(
  '--store <FILE>',
  'configuration file of the backup store (docs/guides/backups.md)',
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

export const configOption = new Option(
  '--config <FILE>',
  'a node.yaml with the db.extensions that the database uses',
);

/** Makes replay use the extensions and the confinement of a node, if one is named. */
export const useExtensionsOf = (config: string | undefined): void => {
  if (config === undefined) return;
  const { db, node } = readNodeConfig(resolve(config));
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

/** Reads a store file. `identity` overrides its key file. @throws CodedError `config_invalid` */
export const settingsFrom = (storeFile: string, identity: string | undefined): StoreSettings => ({
  ...readStoreSettings(resolve(storeFile), systemFiles),
  ...(identity !== undefined && { identityFile: resolve(identity) }),
});
