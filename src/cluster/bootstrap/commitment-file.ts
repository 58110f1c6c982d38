// `<data>/bootstrap-commitment.json` binds this node to one initial configuration. It is synced
// before the commitment is sent and removed once the cluster exists. Format:
// docs/internals/formats.md#bootstrap.
import { join } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, removeDurably } from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { parseMessage } from '#base/json/schema.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import type { Commitment } from './initial-configuration.ts';

const formatVersion = 1;
const fileName = 'bootstrap-commitment.json';

const fileSchema = Type.Object({
  version: Type.Literal(formatVersion),
  proposal: Type.String(),
  creator: Type.String(),
  creatorStoreId: Type.String(),
});

/**
 * Returns the stored commitment, if any.
 * @throws CodedError `data_directory_foreign` if the file is malformed
 */
export const readCommitment = (directory: string, files: FileSystem): Commitment | undefined => {
  const path = join(directory, fileName);
  if (files.status(path) === undefined) return undefined;
  const file = parseMessage(fileSchema, readPrivateText(path, files));
  if (file !== undefined) {
    return { proposal: file.proposal, creator: file.creator, creatorStoreId: file.creatorStoreId };
  }
  throw new CodedError('data_directory_foreign', `${path} cannot be read`, {
    hint: 'If no cluster was formed with this node, give it an empty data directory.',
  });
};

/** Writes the commitment atomically and durably. */
export const writeCommitment = (
  directory: string,
  commitment: Commitment,
  effects: FileEffects,
): void => {
  const text = `${JSON.stringify({ version: formatVersion, ...commitment }, null, 2)}\n`;
  writeFileAtomically({ path: join(directory, fileName), content: Buffer.from(text) }, effects);
};

/** Removes the file if it exists. */
export const removeCommitment = (directory: string, files: FileSystem): void => {
  removeDurably(join(directory, fileName), files);
};
