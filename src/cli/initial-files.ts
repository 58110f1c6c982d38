// Generates the initial node.yaml and auth file for `up`, `init` and `join`.

import { userNameFrom } from '#base/identity/names.ts';
import type { Random } from '#base/io/random.ts';
import { hashPassword } from '#security/auth/hash-password.ts';

/** The variable parts of node.yaml. Addresses are host:port. */
export interface NodeConfigValues {
  readonly createdBy: string;
  readonly name: string;
  readonly httpListen: string;
  readonly peerListen: string;
  /** Omit when equal to the listen address. */
  readonly httpAdvertise?: string;
  readonly peerAdvertise?: string;
  readonly authFile: string;
  /** Only if the operator has chosen it. */
  readonly foreignKeys?: boolean | undefined;
  /** The authority directory, on the node that renews the certificates. */
  readonly authority?: string | undefined;
}

const advertiseLine = (address: string | undefined): string =>
  address === undefined ? '' : `  advertise: '${address}'\n`;

/** The text of node.yaml. Addresses are quoted: YAML reads `[` as the start of a list. */
export const formatNodeConfig = (values: NodeConfigValues): string =>
  `# Made by \`${values.createdBy}\`. Paths are relative to this file.
node:
  name: '${values.name}'
  data: data
http:
  listen: '${values.httpListen}'
${advertiseLine(values.httpAdvertise)}  certificate: certs/https.crt
  key: certs/https.key
  clientCa: certs/client-ca.crt
peer:
  listen: '${values.peerListen}'
${advertiseLine(values.peerAdvertise)}  certificate: certs/peer.crt
  key: certs/peer.key
  ca: certs/peer-ca.crt
auth:
  file: ${values.authFile}
${values.authority === undefined ? '' : `ca:\n  directory: ${values.authority}\n`}${values.foreignKeys === undefined ? '' : `db:\n  foreignKeys: ${values.foreignKeys}\n`}`;

export const adminName = userNameFrom('admin');

/** 144 bits, or 24 characters in base64url. */
const passwordBytes = 18;

export interface Administrator {
  readonly password: string;
  /** The text of an auth file with this one user. */
  readonly authFile: string;
}

/**
 * Creates an administrator with a random password.
 *
 * @param hashCost overrides the default bcrypt cost
 */
export const createAdministrator = (
  random: Random,
  hashCost?: number,
  otherUsers: readonly object[] = [],
): Administrator => {
  const password = Buffer.from(random.bytes(passwordBytes)).toString('base64url');
  const users = [
    { username: adminName, password: hashPassword(password, hashCost), perms: ['all'] },
    ...otherUsers,
  ];
  return { password, authFile: `${JSON.stringify(users, null, 2)}\n` };
};
