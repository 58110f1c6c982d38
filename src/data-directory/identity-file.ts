// Formats of `identity.json`, which names the owner of a data directory and is read at every start,
// and two member lists: `bootstrap.json`, the initial members on the node that creates a cluster,
// and `seeds.json`, the voters that any other node trusts until its log holds the membership.

import { CodedError } from '#errors.ts';
import {
  type ClusterId,
  clusterIdFrom,
  type NodeName,
  nodeNameFrom,
  type StoreId,
  storeIdFrom,
} from '#identity/names.ts';
import type { MemberRecord } from '#protocol/member.ts';

/**
 * Version of the data directory as a whole. It is checked before any other file there is opened,
 * so increase it whenever the meaning of log entries or of the database changes.
 */
const formatVersion = 2;

/** Names of the files in the data directory. */
export const identityFileName = 'identity.json';
export const bootstrapFileName = 'bootstrap.json';
export const seedsFileName = 'seeds.json';

/** The owner of a data directory. */
export interface DirectoryIdentity {
  readonly name: NodeName;
  readonly cluster: ClusterId;
  readonly store: StoreId;
  /** A Raft log was created. If it is missing now, the node has lost its votes. */
  readonly hasLog: boolean;
}

const invalidFileError = (path: string, reason: string): CodedError =>
  new CodedError('data_directory_foreign', `${path} cannot be used: ${reason}`, {
    hint: 'Point node.data to the directory that `stockade init`, `join` or `up` made for this node.',
  });

const parseVersionedObject = (path: string, text: string): Record<string, unknown> => {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw invalidFileError(path, 'it is not JSON');
  }
  if (typeof value !== 'object' || value === null)
    throw invalidFileError(path, 'it is not an object');
  const fields: Record<string, unknown> = { ...value };
  if (fields['version'] !== formatVersion) {
    throw new CodedError(
      'data_directory_foreign',
      `${path} has format version ${String(fields['version'])}, but this build of Stockade supports only version ${formatVersion}`,
      {
        hint: 'Nothing was modified. Take a backup with the build that created this data directory, and restore it into a new cluster.',
      },
    );
  }
  return fields;
};

const requireString = (path: string, fields: Record<string, unknown>, key: string): string => {
  const value = fields[key];
  if (typeof value !== 'string') throw invalidFileError(path, `${key} must be a string`);
  return value;
};

/** The text of identity.json. */
export const formatIdentity = (identity: DirectoryIdentity): string =>
  `${JSON.stringify({ version: formatVersion, ...identity }, null, 2)}\n`;

/** @throws CodedError `data_directory_foreign` if the file is invalid */
export const parseIdentity = (path: string, text: string): DirectoryIdentity => {
  const fields = parseVersionedObject(path, text);
  return {
    name: nodeNameFrom(requireString(path, fields, 'name')),
    cluster: clusterIdFrom(requireString(path, fields, 'cluster')),
    store: storeIdFrom(requireString(path, fields, 'store')),
    hasLog: fields['hasLog'] === true,
  };
};

/** The text of bootstrap.json or seeds.json. Both list only voters. */
export const formatMemberList = (members: readonly MemberRecord[]): string =>
  `${JSON.stringify({ version: formatVersion, members }, null, 2)}\n`;

/** @throws CodedError `data_directory_foreign` if the file is invalid */
export const parseMemberList = (path: string, text: string): readonly MemberRecord[] => {
  const { members } = parseVersionedObject(path, text);
  if (!Array.isArray(members) || members.length === 0)
    throw invalidFileError(path, 'it lists no members');
  return members.map((member: unknown): MemberRecord => {
    if (typeof member !== 'object' || member === null)
      throw invalidFileError(path, 'a member is not an object');
    const fields: Record<string, unknown> = { ...member };
    return {
      name: nodeNameFrom(requireString(path, fields, 'name')),
      storeId: storeIdFrom(requireString(path, fields, 'storeId')),
      keyPin: requireString(path, fields, 'keyPin'),
      peerAddress: requireString(path, fields, 'peerAddress'),
      apiUrl: requireString(path, fields, 'apiUrl'),
    };
  });
};
