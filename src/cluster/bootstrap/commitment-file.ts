// `<data>/pledge.json`: the promise to be part of one founding of a cluster and of no other. On the
// disk before it is given; removed when the cluster is there. Format: docs/formats/pledge.md.
import { join } from 'node:path';
import { readPrivateText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { Random } from '#io/random.ts';
import { writeFileAtomically } from '#io/write-file-atomically.ts';
import type { Pledge } from './initial-configuration.ts';

const formatVersion = 1;
const fileName = 'pledge.json';

/**
 * The promise, if there is one. @throws CodedError `data_directory_foreign` when it cannot be read
 */
export const readPledge = (directory: string, files: FileSystem): Pledge | undefined => {
  const path = join(directory, fileName);
  if (files.status(path) === undefined) return undefined;
  const pledge = pledgeFrom(readPrivateText(path, files));
  if (pledge !== undefined) return pledge;
  throw new CodedError('data_directory_foreign', `${path} cannot be read`, {
    hint: 'If no cluster was formed with this node, give it an empty data directory.',
  });
};

const pledgeFrom = (text: string): Pledge | undefined => {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (typeof value !== 'object' || value === null) return undefined;
  const { version, founding, creator, creatorStoreId }: Record<string, unknown> = { ...value };
  const texts = [founding, creator, creatorStoreId].every((field) => typeof field === 'string');
  if (version !== formatVersion || !texts) return undefined;
  return {
    founding: String(founding),
    creator: String(creator),
    creatorStoreId: String(creatorStoreId),
  };
};

/** Writes it; returns when it is on the disk. */
export const writePledge = (
  directory: string,
  pledge: Pledge,
  effects: { readonly files: FileSystem; readonly random: Random },
): void => {
  const text = `${JSON.stringify({ version: formatVersion, ...pledge }, null, 2)}\n`;
  writeFileAtomically({ path: join(directory, fileName), content: Buffer.from(text) }, effects);
};

/** Forgets it, if there is one. */
export const forgetPledge = (directory: string, files: FileSystem): void => {
  const path = join(directory, fileName);
  if (files.status(path) === undefined) return;
  files.remove(path);
  files.syncDirectory(directory);
};
