// The configuration file of a node whose directory a command made.
import { hashPassword } from '#auth/hash-password.ts';
import { userNameFrom } from '#identity/user-name.ts';
import type { Random } from '#io/random.ts';

/** What differs from node to node; addresses as host:port. */
export interface NodeConfigChoices {
  readonly madeBy: string;
  readonly name: string;
  readonly httpListen: string;
  readonly peerListen: string;
  /** Left out where it is the address listened on. */
  readonly httpAdvertise?: string;
  readonly peerAdvertise?: string;
  readonly authFile: string;
  /** Of the whole cluster; left out where it is off. */
  readonly foreignKeys?: boolean;
}

const advertised = (address: string | undefined): string =>
  address === undefined ? '' : `  advertise: '${address}'\n`;

/** The text of node.yaml. Addresses are quoted: YAML reads `[` as the start of a list. */
export const nodeConfigText = (choices: NodeConfigChoices): string =>
  `# Made by \`${choices.madeBy}\`. Paths are relative to this file.
node:
  name: '${choices.name}'
  data: data
http:
  listen: '${choices.httpListen}'
${advertised(choices.httpAdvertise)}  certificate: certs/https.crt
  key: certs/https.key
  clientCa: certs/client-ca.crt
peer:
  listen: '${choices.peerListen}'
${advertised(choices.peerAdvertise)}  certificate: certs/peer.crt
  key: certs/peer.key
  ca: certs/peer-ca.crt
auth:
  file: ${choices.authFile}
${choices.foreignKeys === true ? 'db:\n  foreignKeys: true\n' : ''}`;

// The first administrator of a cluster: a name, a random password, and its line in the auth file.

/** The administrator's name. */
export const adminName = userNameFrom('admin');

/** 144 bits: nobody guesses it, and it can be typed. */
const passwordBytes = 18;

/** What is made once and written down. */
export interface Administrator {
  readonly password: string;
  /** The text of an auth file with this one user. */
  readonly authFile: string;
}

/** A new administrator. @param hashCost bcrypt's; by default that of all hashes made here */
export const newAdministrator = (random: Random, hashCost?: number): Administrator => {
  const password = Buffer.from(random.bytes(passwordBytes)).toString('base64url');
  const users = [
    { username: adminName, password: hashPassword(password, hashCost), perms: ['all'] },
  ];
  return { password, authFile: `${JSON.stringify(users, null, 2)}\n` };
};
