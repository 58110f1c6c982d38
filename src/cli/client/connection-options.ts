// Resolves the server and credentials of a client command from a URL, a `cluster.json`, or a
// directory created by `up`, `init` or `join`.

import { join, resolve } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { parseYaml } from '#base/io/yaml-text.ts';
import { parseMessage } from '#base/json/schema.ts';
import { chooseLocalNode } from '#cli/cluster/admin-client.ts';
import { nodeDirectory, type Target } from '#cli/cluster/node-directory.ts';
import { requireInside, requirePrivateDirectory } from '#cli/found-directory.ts';
import {
  defaultDirectories,
  findTarget,
  foundTarget,
  isUrl,
  namedTarget,
  type TargetOptions,
  targetCommand,
} from '#cli/target.ts';
import { canPrompt, promptForSecrets, readSecretFile } from '#cli/users/secret-input.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { readCertificates, readClientPair } from '#config/data-directory/pem-files.ts';

/** A server and the credentials for it. */
export interface ServerConnection {
  readonly url: URL;
  /** The trusted CA in PEM format; undefined selects the default CAs. */
  readonly ca: string | undefined;
  /** Client certificate and key, PEM. */
  readonly certificate: { readonly cert: string; readonly key: string } | undefined;
  /** The value of the Authorization header, if any. */
  readonly authorization: string | undefined;
  /** The hint to show if the server rejects these credentials. */
  readonly credentialsHint: string;
}

/** A command with the options that select a server and the credentials for it. */
export const clientCommand = (name: string) =>
  targetCommand(name, 'https')
    .option('--ca <FILE>', 'CA certificate used to verify the server')
    .option('--user <NAME>', 'user name; prompts for the password unless --password-file is given')
    .option('--password-file <FILE>', 'file with the password (mode 0600), - for standard input')
    .option('--token-file <FILE>', 'file with a bearer token (mode 0600), in place of a password')
    .option('--certificate <FILE>', 'client certificate, with --key, in place of a password')
    .option('--key <FILE>', 'key of the client certificate');

export type ConnectionOptions = TargetOptions &
  Omit<ReturnType<ReturnType<typeof clientCommand>['opts']>, keyof TargetOptions>;

interface ServerDefaults {
  readonly url: string;
  readonly ca: string | undefined;
  readonly user: string;
  readonly passwordFile: string;
}

const exists = (path: string): boolean => systemFiles.status(path) !== undefined;

const clusterFile = Type.Object({
  ca: Type.String(),
  admin: Type.Object({ user: Type.String(), passwordFile: Type.String() }),
  nodes: Type.Array(Type.Object({ url: Type.String(), data: Type.Optional(Type.String()) }), {
    minItems: 1,
  }),
});

/** Undefined if it cannot be read, or belongs to another program. */
const tryReadClusterFile = (path: string): Type.Static<typeof clusterFile> | undefined => {
  try {
    return parseMessage(clusterFile, readPublicText(path, systemFiles));
  } catch {
    return undefined;
  }
};

const readClusterFile = async (path: string): Promise<ServerDefaults> => {
  const file = tryReadClusterFile(path);
  if (file === undefined) {
    throw new CodedError('usage', `${path} is not a valid cluster.json`, {
      hint: 'Specify the file that stockade up wrote, or give a URL.',
    });
  }
  const { ca, admin, nodes } = file;
  const localNodes = nodes.flatMap(({ url, data }) => (data === undefined ? [] : { url, data }));
  // Another user may have a copy of this file, and needs no admin socket to use the API.
  const chosen = await chooseLocalNode(localNodes).catch(() => undefined);
  return {
    url: (chosen ?? nodes[0])?.url ?? '',
    ca,
    user: admin.user,
    passwordFile: admin.passwordFile,
  };
};

const readNodeDirectory = (root: string, configFile: string): ServerDefaults => {
  const directory = nodeDirectory(root);
  const config = parseYaml(readPublicText(configFile, systemFiles)) as {
    http?: { listen?: unknown; advertise?: unknown };
  } | null;
  // http.advertise defaults to http.listen.
  const advertise = config?.http?.advertise ?? config?.http?.listen;
  if (typeof advertise !== 'string') {
    throw new CodedError('usage', `${configFile} has neither http.advertise nor http.listen`, {
      hint: 'Give the URL of the server with --server https://host:port.',
    });
  }
  const url = `https://${advertise}`;
  const hasAdmin = exists(directory.adminPassword);
  const { user, passwordFile } = hasAdmin
    ? { user: 'admin', passwordFile: directory.adminPassword }
    : localClusterAdmin(join(root, '..', 'cluster.json'), url);
  const ca = join(directory.certs, 'client-ca.crt');
  return { url, ca: exists(ca) ? ca : undefined, user, passwordFile };
};

/** The nodes of `up` share an administrator. For any other node, both fields are empty. */
const localClusterAdmin = (path: string, url: string) => {
  const file = tryReadClusterFile(path);
  return file?.nodes.some((node) => node.url === url) ? file.admin : { user: '', passwordFile: '' };
};

const resolveTarget = async (options: TargetOptions): Promise<ServerDefaults> => {
  const server = findServer(options);
  if (server === undefined) {
    throw new CodedError('usage', 'no server was specified, and none was found in this directory', {
      hint: 'Give --data DIR, or --server https://host:port --ca FILE --user NAME, or run stockade up.',
    });
  }
  if (isUrl(server)) return { url: server, ca: undefined, user: '', passwordFile: '' };
  if (namedTarget(options) !== undefined) return readTarget(server, findTarget({ data: server }));
  const target = foundTarget(server);
  // `foundTarget` accepts a directory that was empty at that moment.
  requirePrivateDirectory(target.root);
  const defaults = await readTarget(server, target);
  // The directory also chooses the server that gets the content of this file.
  if (defaults.passwordFile !== '')
    requireInside(target.shared, 'password file', defaults.passwordFile);
  return defaults;
};

const readTarget = async (named: string, { root, configFile }: Target): Promise<ServerDefaults> => {
  if (configFile?.endsWith('.json')) return readClusterFile(configFile);
  if (configFile !== undefined) return readNodeDirectory(root, configFile);
  if (exists(join(root, 'cluster.json'))) return readClusterFile(join(root, 'cluster.json'));
  if (exists(join(root, 'node.yaml'))) return readNodeDirectory(root, join(root, 'node.yaml'));
  throw new CodedError('usage', `${named} is not a URL, a cluster.json or a node directory`, {
    hint: 'cluster.json exists only while stockade up runs. Otherwise use --server https://host:port.',
  });
};

/**
 * The path or URL that a client command connects to, if there is any. Unlike the other commands,
 * these have always preferred a running cluster of `up` to the node in ./stockade.
 */
export const findServer = (options: TargetOptions): string | undefined =>
  namedTarget(options) ??
  [defaultDirectories.up, defaultDirectories.node].find(
    (directory) => exists(join(directory, 'cluster.json')) || exists(join(directory, 'node.yaml')),
  );

/**
 * Reads the password file, or prompts.
 *
 * @throws CodedError `usage` if there is no terminal
 */
const readPassword = async (user: string, file: string): Promise<string> => {
  if (file !== '') return readSecretFile(file === '-' ? file : resolve(file));
  if (canPrompt()) {
    const [password = ''] = await promptForSecrets([`Password of ${user}: `]);
    return password;
  }
  throw new CodedError('usage', `the password of ${user} is needed`, {
    hint: 'Give --password-file FILE, or - for standard input.',
  });
};

/** @throws CodedError `usage` if the file's first line cannot be a token */
const readToken = async (file: string): Promise<string> => {
  const token = (await readSecretFile(resolve(file))).trim();
  if (/^[!-~]+$/.test(token)) return token;
  throw new CodedError('usage', `the first line of ${file} is not a token`, {
    hint: 'A token is one word of ASCII characters. Save it again, with nothing before it.',
  });
};

const buildAuthorization = async (
  options: ConnectionOptions,
  defaults: ServerDefaults,
): Promise<string | undefined> => {
  if (options.tokenFile !== undefined) return `Bearer ${await readToken(options.tokenFile)}`;
  // A password would take the place of the certificate's user.
  const user = options.user ?? (options.certificate === undefined ? defaults.user : '');
  if (user === '') return undefined;
  // Never send the administrator's password for another user.
  const defaultFile = user === defaults.user ? defaults.passwordFile : '';
  const password = await readPassword(user, options.passwordFile ?? defaultFile);
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
};

const credentialsHintOf = (
  options: ConnectionOptions,
  { user, passwordFile }: ServerDefaults,
): string => {
  if (
    (options.user ?? options.passwordFile ?? options.tokenFile ?? options.certificate) !== undefined
  )
    return 'Check the user name, password, token or certificate: stockade user list';
  if (user === '')
    return 'No user was specified: give --user NAME, and --password-file FILE in a script.';
  return `The password is the one in ${passwordFile}: if ${user} has a new one, write it there, or give --user and --password-file.`;
};

/** Requests go to paths from the root, where another service would get them and the credentials. */
const serverUrlFrom = (text: string): URL => {
  const url = URL.parse(text);
  if (url !== null && url.href === `${url.origin}/`) return url;
  // The text may have a password or a token.
  throw new CodedError('usage', 'the URL of a server must have only a host and a port', {
    hint: `Give ${url?.origin ?? 'https://host:port'} if Stockade answers there. It cannot be served under a path. Credentials go into --user or --token-file.`,
  });
};

/** @throws CodedError `usage`, `file_permissions`, `safety_check` */
export const resolveConnection = async (options: ConnectionOptions): Promise<ServerConnection> => {
  const defaults = await resolveTarget(options);
  const url = serverUrlFrom(defaults.url);
  const loopback = ['127.0.0.1', 'localhost', '[::1]'].includes(url.hostname);
  if (url.protocol !== 'https:' && !loopback) {
    throw new CodedError('usage', 'credentials are not sent over plain HTTP to another machine', {
      hint: `Give https://${url.host}.`,
    });
  }
  const { ca = defaults.ca, certificate, key } = options;
  if ((certificate === undefined) !== (key === undefined)) {
    throw new CodedError('usage', 'a client certificate needs --certificate and --key');
  }
  return {
    url,
    ca: ca === undefined ? undefined : readCertificates(ca, systemFiles),
    certificate:
      certificate === undefined || key === undefined
        ? undefined
        : readClientPair(certificate, key, systemFiles),
    authorization: await buildAuthorization(options, defaults),
    credentialsHint: credentialsHintOf(options, defaults),
  };
};
