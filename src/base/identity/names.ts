// Validated identifiers of clusters, data directories, nodes and users.
import { CodedError } from '#base/errors.ts';

declare const brand: unique symbol;

/**
 * A cluster's identity: 32 lower-case hexadecimal digits, generated once by the first node. It is
 * the trust domain of every certificate URI and is sent in the first frame of a peer connection.
 */
export type ClusterId = string & { readonly [brand]: 'ClusterId' };

const hexIdPattern = /^[0-9a-f]{32}$/;

const isClusterId = (text: string): text is ClusterId => hexIdPattern.test(text);

/** @throws CodedError `config_invalid` when the text is not a cluster id */
export const clusterIdFrom = (text: string): ClusterId => {
  if (isClusterId(text)) return text;
  throw new CodedError('config_invalid', 'a cluster id is 32 lower-case hexadecimal digits');
};

/** Builds a cluster id from 16 bytes, which must be cryptographically random for a new cluster. */
export const clusterIdFromBytes = (bytes: Uint8Array): ClusterId =>
  clusterIdFrom(Buffer.from(bytes).toString('hex'));

/**
 * A data directory's identity: 32 random hexadecimal digits, bound to the member when it joins. A
 * known node name with a different store id indicates a lost or replaced disk. Such a node is
 * rejected, because it could vote twice and has lost entries that it acknowledged.
 */
export type StoreId = string & { readonly [brand]: 'StoreId' };

const isStoreId = (text: string): text is StoreId => hexIdPattern.test(text);

/** @throws CodedError `data_directory_foreign` when the text is not a store id */
export const storeIdFrom = (text: string): StoreId => {
  if (isStoreId(text)) return text;
  throw new CodedError('data_directory_foreign', 'a store id is 32 lower-case hexadecimal digits');
};

/**
 * A node's name, as used in certificates, configuration and commands: 1 to 63 of `a-z0-9-`, not
 * starting with `-`. It is fixed when the data directory is created.
 */
export type NodeName = string & { readonly [brand]: 'NodeName' };

const nodeNamePattern = /^[a-z0-9][a-z0-9-]{0,62}$/;

/** Whether `text` is a valid node name. */
export const isNodeName = (text: string): text is NodeName => nodeNamePattern.test(text);

/** @throws CodedError `config_invalid` with the rule when the text is not a node name */
export const nodeNameFrom = (text: string): NodeName => {
  if (isNodeName(text)) return text;
  throw new CodedError('config_invalid', `${JSON.stringify(text)} is not a node name`, {
    hint: 'Use 1 to 63 lower-case letters, digits and hyphens, not starting with a hyphen.',
  });
};

/** A name in the auth file or a certificate: 1 to 64 of `A-Za-z0-9._@-`, not `.` or `..`. */
export type UserName = string & { readonly [brand]: 'UserName' };

const userNamePattern = /^[A-Za-z0-9._@-]{1,64}$/;

/** Whether `text` is a valid user name. */
export const isUserName = (text: string): text is UserName =>
  userNamePattern.test(text) && text !== '.' && text !== '..';

/** @throws CodedError `config_invalid` with the rule when the text cannot be a user's name */
export const userNameFrom = (text: string): UserName => {
  if (isUserName(text)) return text;
  throw new CodedError('config_invalid', `${JSON.stringify(text)} is not a user name`, {
    hint: 'Use 1 to 64 letters, digits and the characters . _ @ -',
  });
};
