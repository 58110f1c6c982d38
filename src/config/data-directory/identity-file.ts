// Formats of `identity.json`, which names the owner of a data directory and is read at every start,
// and two member lists: `bootstrap.json`, the initial members on the node that creates a cluster,
// and `seeds.json`, the voters that any other node trusts until its log holds the membership.

import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import {
  type ClusterId,
  clusterIdFrom,
  type NodeName,
  nodeNameFrom,
  type StoreId,
  storeIdFrom,
} from '#base/identity/names.ts';
import type { Random } from '#base/io/random.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { dataFormat, oldestDataFormat, refuseNewerFormat } from '#base/version.ts';
import type { MemberRecord } from '#protocol/member.ts';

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
  /**
   * The directory has version `dataFormat`. That is checked before any other file there is opened,
   * so an older release stops here.
   */
  readonly isSwitched?: boolean;
}

const storeIdBytes = 16;

/** The identity of an empty data directory. Its store ID is never used again. */
export const newIdentity = (
  name: NodeName,
  cluster: ClusterId,
  random: Random,
): DirectoryIdentity => {
  const store = storeIdFrom(Buffer.from(random.bytes(storeIdBytes)).toString('hex'));
  return { name, cluster, store, hasLog: false };
};

const versionedFile = Type.Object({ version: Type.Integer() });

const identityFile = Type.Object({
  version: Type.Integer(),
  name: Type.String(),
  cluster: Type.String(),
  store: Type.String(),
  hasLog: Type.Boolean({ default: false }),
});

const memberListFile = Type.Object({
  members: Type.Array(
    Type.Object({
      name: Type.String(),
      storeId: Type.String(),
      keyPin: Type.String(),
      peerAddress: Type.String(),
      apiUrl: Type.String(),
    }),
    { minItems: 1 },
  ),
});

const parseVersioned = <Schema extends Type.TSchema>(
  schema: Schema,
  path: string,
  text: string,
): Type.Static<Schema> => {
  const invalidFile = (reason: string): CodedError =>
    new CodedError('data_directory_foreign', `${path} cannot be used: ${reason}`, {
      hint: 'Point node.data to the directory that `stockade init`, `join` or `up` made for this node.',
    });
  const { version } = parseJsonFile(versionedFile, text, invalidFile).value;
  refuseNewerFormat(path, version, dataFormat);
  if (version >= oldestDataFormat) return parseJsonFile(schema, text, invalidFile).value;
  throw new CodedError(
    'data_directory_foreign',
    `${path} has format version ${version}, but this build of Stockade supports only version ${oldestDataFormat} or ${dataFormat}`,
    {
      hint: 'Nothing was modified. Take a backup with the build that created this data directory, and restore it into a new cluster.',
    },
  );
};

/** The text of identity.json. */
export const formatIdentity = ({ isSwitched, ...identity }: DirectoryIdentity): string => {
  const version = isSwitched === true ? dataFormat : oldestDataFormat;
  return `${JSON.stringify({ version, ...identity }, null, 2)}\n`;
};

/** @throws CodedError `format_too_new`, or `data_directory_foreign` if the file is invalid */
export const parseIdentity = (path: string, text: string): DirectoryIdentity => {
  const { version, name, cluster, store, hasLog } = parseVersioned(identityFile, path, text);
  return {
    name: nodeNameFrom(name),
    cluster: clusterIdFrom(cluster),
    store: storeIdFrom(store),
    hasLog,
    ...(version === dataFormat && { isSwitched: true }),
  };
};

/** The text of bootstrap.json or seeds.json. Both list only voters. */
export const formatMemberList = (members: readonly MemberRecord[]): string =>
  `${JSON.stringify({ version: oldestDataFormat, members }, null, 2)}\n`;

/** @throws CodedError `format_too_new`, or `data_directory_foreign` if the file is invalid */
export const parseMemberList = (path: string, text: string): readonly MemberRecord[] =>
  parseVersioned(memberListFile, path, text).members.map((member) => ({
    ...member,
    name: nodeNameFrom(member.name),
    storeId: storeIdFrom(member.storeId),
  }));
