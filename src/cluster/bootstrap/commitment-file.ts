// `<data>/bootstrap-commitment.json` binds this node to one initial configuration. It is synced
// before the commitment is sent and removed once the cluster exists. Format:
// docs/formats/bootstrap-commitment.md.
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
 * Returns the stored commitment, if any.
 * @throws CodedError `data_directory_foreign` if the file is malformed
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

/** Writes the commitment atomically and durably. */
export const writePledge = (
  directory: string,
  pledge: Pledge,
  effects: { readonly files: FileSystem; readonly random: Random },
): void => {
  const text = `${JSON.stringify({ version: formatVersion, ...pledge }, null, 2)}\n`;
  writeFileAtomically({ path: join(directory, fileName), content: Buffer.from(text) }, effects);
};

/** Removes the file if it exists. */
export const forgetPledge = (directory: string, files: FileSystem): void => {
  const path = join(directory, fileName);
  if (files.status(path) === undefined) return;
  files.remove(path);
  files.syncDirectory(directory);
};
