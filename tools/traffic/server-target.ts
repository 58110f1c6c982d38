// Resolves the server and credentials of a tool from a URL or a cluster.json, and sends simple
// requests. Not suitable for measurements.
import { readFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import { dirname, resolve } from 'node:path';

/** A server and the credentials for it. */
export interface ServerTarget {
  readonly url: URL;
  /** The trusted CA in PEM format; undefined selects the default CAs. */
  readonly ca: string | undefined;
  /** Value of the Authorization header. */
  readonly authorization: string | undefined;
  /** The process ids of the servers, if known. */
  readonly pids: readonly number[];
  /** Reuses connections. Without it, each request opens a new one. */
  readonly agent?: http.Agent;
}

export interface Reply {
  readonly status: number;
  readonly body: Buffer;
}

/** The command-line options that select a server. */
export interface TargetOptions {
  /** A URL, or the path of a cluster.json. */
  readonly server: string;
  readonly caFile?: string | undefined;
  readonly user?: string | undefined;
  readonly passwordFile?: string | undefined;
}

const responseTimeoutMs = 30_000;

const basicAuthorization = (user: string, passwordFile: string): string => {
  const password = readFileSync(passwordFile, 'utf8').replace(/\r?\n$/, '');
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
};

/** Sends one request and reads the complete response. */
export const sendRequest = (
  target: ServerTarget,
  method: 'GET' | 'POST',
  path: string,
  body?: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<Reply> =>
  new Promise((done, reject) => {
    const secure = target.url.protocol === 'https:';
    const request = (secure ? https : http).request(
      new URL(path, target.url),
      {
        method,
        timeout: responseTimeoutMs,
        agent: target.agent ?? false,
        headers: {
          ...headers,
          ...(target.authorization === undefined ? {} : { authorization: target.authorization }),
          ...(body === undefined ? {} : { 'content-type': 'application/json' }),
        },
        ...(target.ca === undefined ? {} : { ca: target.ca }),
      },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('error', reject);
        response.on('end', () =>
          done({ status: response.statusCode ?? 0, body: Buffer.concat(chunks) }),
        );
      },
    );
    request.on('timeout', () =>
      request.destroy(new Error(`no response from ${target.url.origin}`)),
    );
    request.on('error', reject);
    request.end(body);
  });

/** The fields of cluster.json that are used here. */
interface ClusterFile {
  readonly ca: string;
  readonly admin: { readonly user: string; readonly passwordFile: string };
  readonly nodes: readonly { readonly name: string; readonly url: string; readonly pid: number }[];
}

const findLeaderUrl = async (nodes: readonly ServerTarget[]): Promise<URL | undefined> => {
  for (const node of nodes) {
    const reply = await sendRequest(node, 'GET', '/nodes').catch(() => undefined);
    if (reply?.status !== 200) continue;
    const members = JSON.parse(reply.body.toString('utf8')) as Record<
      string,
      { readonly leader?: boolean; readonly api_addr?: string }
    >;
    const address = Object.values(members).find((member) => member.leader === true)?.api_addr;
    if (address !== undefined) return new URL(address);
  }
  return undefined;
};

const resolveClusterTarget = async (path: string): Promise<ServerTarget> => {
  const cluster = JSON.parse(readFileSync(path, 'utf8')) as ClusterFile;
  const resolvePath = (file: string): string => resolve(dirname(path), file);
  const ca = readFileSync(resolvePath(cluster.ca), 'utf8');
  const authorization = basicAuthorization(
    cluster.admin.user,
    resolvePath(cluster.admin.passwordFile),
  );
  const pids = cluster.nodes.map((node) => node.pid);
  const nodes = cluster.nodes.map((node) => ({ url: new URL(node.url), ca, authorization, pids }));
  const leader = await findLeaderUrl(nodes);
  const target = nodes.find((node) => node.url.origin === leader?.origin) ?? nodes[0];
  if (target === undefined) throw new Error(`${path} names no node`);
  return target;
};

/**
 * Resolves the options. For a cluster it returns the leader, with the process IDs of all nodes.
 *
 * @throws Error if a file cannot be read or the options are incomplete
 */
export const resolveTarget = async (options: TargetOptions): Promise<ServerTarget> => {
  if (!/^https?:\/\//.test(options.server)) return await resolveClusterTarget(options.server);
  if ((options.user === undefined) !== (options.passwordFile === undefined)) {
    throw new Error('a user and a password file must be given together');
  }
  return {
    url: new URL(options.server),
    ca: options.caFile === undefined ? undefined : readFileSync(options.caFile, 'utf8'),
    authorization:
      options.user === undefined || options.passwordFile === undefined
        ? undefined
        : basicAuthorization(options.user, options.passwordFile),
    pids: [],
  };
};
