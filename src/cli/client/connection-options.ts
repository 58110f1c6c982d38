// Resolves the server and credentials of a client command from a URL, a `cluster.json`, or a
// directory created by `up`, `init` or `join`.
import { join, resolve } from 'node:path';
import { diskFiles } from '#certs-tool/system.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { type CommandInput, type CommandOption, textOption } from '#cli/command.ts';
import { canPrompt, promptForSecrets, readSecretFile } from '#cli/users/secret-input.ts';
import { CodedError } from '#errors.ts';
import { parseYaml } from '#io/yaml-text.ts';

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

/** The options common to all client commands. */
export const connectionOptions: readonly CommandOption[] = [
  textOption(
    'server',
    'SERVER',
    'https://host:port, a cluster.json, or the directory of up, init or join',
  ),
  textOption('ca', 'FILE', 'CA certificate used to verify the server'),
  textOption('user', 'NAME', 'user name; prompts for the password unless --password-file is given'),
  textOption('password-file', 'FILE', 'file with the password (mode 0600), - for standard input'),
  textOption('token-file', 'FILE', 'file with a bearer token (mode 0600), in place of a password'),
  textOption('certificate', 'FILE', 'client certificate, with --key, in place of a password'),
  textOption('key', 'FILE', 'key of the client certificate'),
];

/** Searched when `--server` is not given. */
const defaultTargets = ['./stockade-data', './stockade'] as const;

interface ServerDefaults {
  readonly url: string;
  readonly ca: string | undefined;
  readonly user: string;
  readonly passwordFile: string;
}

const exists = (path: string): boolean => diskFiles.status(path) !== undefined;

const invalidClusterFileError = (path: string, cause?: unknown): CodedError =>
  new CodedError('usage', `${path} is not a valid cluster.json`, {
    hint: 'Specify the file that stockade up wrote, or give a URL.',
    cause,
  });

const readJson = (path: string): unknown => {
  try {
    return JSON.parse(diskFiles.readText(path));
  } catch (error) {
    throw invalidClusterFileError(path, error);
  }
};

interface ClusterFile {
  readonly ca: string;
  readonly admin: { readonly user: string; readonly passwordFile: string };
  readonly nodes: readonly { readonly url: string }[];
}

const isClusterFile = (value: unknown): value is ClusterFile => {
  const file = value as Partial<ClusterFile> | null;
  return (
    typeof file === 'object' &&
    typeof file?.ca === 'string' &&
    typeof file.admin?.user === 'string' &&
    typeof file.admin.passwordFile === 'string' &&
    typeof file.nodes?.[0]?.url === 'string'
  );
};

const readClusterFile = (path: string): ServerDefaults => {
  const file = readJson(path);
  if (!isClusterFile(file)) throw invalidClusterFileError(path);
  const { ca, admin, nodes } = file;
  return { url: nodes[0]?.url ?? '', ca, user: admin.user, passwordFile: admin.passwordFile };
};

const readNodeDirectory = (root: string): ServerDefaults => {
  const directory = nodeDirectory(root);
  const config = parseYaml(diskFiles.readText(directory.config)) as {
    http?: { listen?: unknown; advertise?: unknown };
  } | null;
  // http.advertise defaults to http.listen.
  const advertise = config?.http?.advertise ?? config?.http?.listen;
  if (typeof advertise !== 'string') {
    throw new CodedError(
      'usage',
      `${directory.config} has neither http.advertise nor http.listen`,
      {
        hint: 'Give the URL of the server with --server https://host:port.',
      },
    );
  }
  const hasAdmin = exists(directory.adminPassword);
  return {
    url: `https://${advertise}`,
    ca: join(directory.certs, 'client-ca.crt'),
    user: hasAdmin ? 'admin' : '',
    passwordFile: hasAdmin ? directory.adminPassword : '',
  };
};

const isUrl = (target: string): boolean => /^https?:\/\//.test(target);

const resolveTarget = (target: string): ServerDefaults => {
  if (isUrl(target)) return { url: target, ca: undefined, user: '', passwordFile: '' };
  const path = resolve(target);
  if (exists(join(path, 'cluster.json'))) return readClusterFile(join(path, 'cluster.json'));
  if (exists(join(path, 'node.yaml'))) return readNodeDirectory(path);
  if (exists(path) && path.endsWith('.json')) return readClusterFile(path);
  throw new CodedError('usage', `${target} is not a URL, a cluster.json or a node directory`, {
    hint: 'cluster.json exists only while stockade up runs. Otherwise use --server https://host:port.',
  });
};

const defaultTarget = (): string => {
  const target = defaultTargets.find(
    (directory) => exists(join(directory, 'cluster.json')) || exists(join(directory, 'node.yaml')),
  );
  if (target !== undefined) return target;
  throw new CodedError('usage', 'no server was specified, and none was found in this directory', {
    hint: 'Give --server https://host:port --ca FILE --user NAME, or run stockade up.',
  });
};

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

const buildAuthorization = async (
  input: CommandInput,
  defaults: ServerDefaults,
): Promise<string | undefined> => {
  if (input.given('token-file')) {
    return `Bearer ${await readSecretFile(resolve(input.text('token-file')))}`;
  }
  const user = input.given('user') ? input.text('user') : defaults.user;
  if (user === '') return undefined;
  // Never send the administrator's password for another user.
  const defaultFile = user === defaults.user ? defaults.passwordFile : '';
  const file = input.given('password-file') ? input.text('password-file') : defaultFile;
  const password = await readPassword(user, file);
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
};

const credentialsHintOf = (input: CommandInput, { user, passwordFile }: ServerDefaults): string => {
  const hasExplicitCredentials = ['user', 'password-file', 'token-file', 'certificate'].some(
    (name) => input.given(name),
  );
  if (hasExplicitCredentials)
    return 'Check the user name, password, token or certificate: stockade user list';
  if (user === '')
    return 'No user was specified: give --user NAME, and --password-file FILE in a script.';
  return `The password is the one in ${passwordFile}: if ${user} has a new one, write it there, or give --user and --password-file.`;
};

/** @throws CodedError `usage`, `file_permissions` */
export const resolveConnection = async (input: CommandInput): Promise<ServerConnection> => {
  const defaults = resolveTarget(input.given('server') ? input.text('server') : defaultTarget());
  const url = new URL(defaults.url);
  const loopback = ['127.0.0.1', 'localhost', '[::1]'].includes(url.hostname);
  if (url.protocol !== 'https:' && !loopback) {
    throw new CodedError('usage', 'credentials are not sent over plain HTTP to another machine', {
      hint: `Give https://${url.host}.`,
    });
  }
  const ca = input.given('ca') ? resolve(input.text('ca')) : defaults.ca;
  const isPaired = input.given('certificate') === input.given('key');
  if (!isPaired) {
    throw new CodedError('usage', 'a client certificate needs --certificate and --key');
  }
  return {
    url,
    ca: ca === undefined ? undefined : diskFiles.readText(ca),
    certificate: input.given('certificate')
      ? {
          cert: diskFiles.readText(resolve(input.text('certificate'))),
          key: diskFiles.readSecret(resolve(input.text('key'))),
        }
      : undefined,
    authorization: await buildAuthorization(input, defaults),
    credentialsHint: credentialsHintOf(input, defaults),
  };
};
