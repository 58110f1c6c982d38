// A complete API server for tests, with real TLS on loopback, an auth file and the local backend.

import { mkdtempSync, rmSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { IncomingHttpHeaders } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { createSecureContext } from 'node:tls';
import { clusterIdFrom } from '#base/identity/names.ts';
import { bodyBytesMax, resultBytesMax, rowsMax } from '#base/limits.ts';
import { type ApiServer, type ApiServerOptions, createApiServer } from '#http/api-server.ts';
import type { Denial } from '#http/plugins/auth.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import { type Auth, openAuth } from '#security/auth/auth.ts';
import { type Permission, permissionNames } from '#security/auth/principal.ts';
import { queueDefaults } from '#test/config/support.ts';
import { createAuthority, issueHttps } from '#test/security/tls/test-pki.ts';
import { consoleDirectory } from '#test/support/programs.ts';
import { findUndocumented } from './documented.ts';
import { LocalBackend } from './local-backend.ts';

/** That of a node with 512 MiB. */
export const accountBytes = 32 * 1024 * 1024;

/** The cluster and the CA of its HTTPS servers and users. */
export const testCluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
export const testAuthority = createAuthority({ kind: 'client', cluster: testCluster });

/** A server's certificate and key, and the CA that clients trust, PEM. */
export interface TestCertificate {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

/** Makes a certificate for 127.0.0.1 and localhost. */
export const testCertificate = (): TestCertificate => {
  const cluster = testCluster;
  const authority = testAuthority;
  const issued = issueHttps({ authority, cluster, hosts: ['127.0.0.1', 'localhost'] });
  return { cert: issued.certificate, key: issued.key, ca: authority.certificate };
};

/** Of every server that is not given its own. */
const certificate = testCertificate();

/** With one context for all its connections: a server closes one after most refusals. */
const newAgent = (identity: SendOptions['identity']): Agent =>
  new Agent({
    keepAlive: true,
    secureContext: createSecureContext({ ca: certificate.ca, ...identity }),
  });

/** The password of every test user, and its hash at the lowest allowed cost. */
export const testPassword = 'a password of the tests';
export const testHash = '$2b$10$ZBQGgjRw6QtjMDXh6PmEKOUariHfEfKsDUJZTVBC97H4WPrW1XYJC';

/** Users of the test auth file: one for each permission, `admin` with all, `nothing` with none. */
export const testUsers = [
  { username: 'admin', password: testHash, perms: ['all'] },
  { username: 'nothing', password: testHash, perms: [] },
  { username: 'reader-writer', password: testHash, perms: ['query', 'execute'] },
  ...permissionNames
    .filter((name) => name !== 'all')
    .map((name) => ({ username: `only-${name}`, password: testHash, perms: [name] })),
];

const readConsoleFile = (name: string): Promise<string> =>
  readFile(join(consoleDirectory, name), 'utf8');

/** A response with its body as text. */
export interface TestResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly rawHeaders: readonly string[];
  readonly text: string;
}

/** Request options. By default it authenticates as `user` with the test password. */
export interface SendOptions {
  readonly user?: string | undefined;
  readonly password?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** A client certificate and key in PEM. Such requests use separate connections. */
  readonly identity?: { readonly cert: string; readonly key: string };
  readonly body?: string | Buffer;
}

/** Value of an Authorization header. */
export const basic = (user: string, password: string): string =>
  `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;

export interface TestApiServer {
  readonly apiServer: ApiServer;
  readonly auth: Auth;
  readonly backend: LocalBackend;
  readonly port: number;
  readonly certificate: TestCertificate;
  readonly denials: readonly Denial[];
  /** The recorded audit events. */
  readonly audited: readonly AuditEvent[];
  readonly faults: unknown[];
  /** Replaces the text of the auth file; takes effect with `auth.reload()`. */
  readonly writeAuthFile: (text: string) => void;
  readonly send: (method: string, path: string, sendOptions?: SendOptions) => Promise<TestResponse>;
}

/** Overrides of the defaults. */
export interface TestApiServerOptions {
  readonly apiServer?: Partial<ApiServerOptions>;
  readonly authFile?: string;
  readonly foreignKeys?: boolean;
  readonly captures?: boolean;
  readonly anonymousPermissions?: readonly Permission[];
  /** While set, audit writes fail. */
  readonly auditFails?: () => boolean;
  /** Unless false, the password is stored unhashed, since bcrypt costs more than most tests. */
  readonly plaintextPasswords?: boolean;
  readonly authNowMs?: () => number;
  /** The wall clock for token expiry. */
  readonly authWallMs?: () => number;
  /** The CA of an issuer of JSON Web Tokens. */
  readonly issuerCa?: string;
}

/** Opens an API server that is closed when the test ends. */
export const openTestApiServer = async (
  context: TestContext,
  options: TestApiServerOptions = {},
): Promise<TestApiServer> => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-http-'));
  let authFile = options.authFile ?? JSON.stringify(testUsers);
  const { plaintextPasswords = true, issuerCa } = options;
  const auth = openAuth({
    readText: () => (plaintextPasswords ? authFile.replaceAll(testHash, testPassword) : authFile),
    plaintextPasswords,
    anonymousPermissions: ['ready', ...(options.anonymousPermissions ?? [])],
    wallMs: options.authWallMs ?? (() => Date.now()),
    nowMs: options.authNowMs ?? (() => performance.now()),
    readIssuerCa: issuerCa === undefined ? undefined : () => issuerCa,
    processKey: 'key of a test process',
  });
  const backend = new LocalBackend(directory, {
    foreignKeys: options.foreignKeys ?? false,
    captures: options.captures ?? false,
  });
  backend.doubleQuotedStrings = options.apiServer?.doubleQuotedStrings ?? 'in-rows';
  const denials: Denial[] = [];
  const audited: AuditEvent[] = [];
  const faults: unknown[] = [];
  const apiServer = await createApiServer({
    tls: { cert: certificate.cert, key: certificate.key, minVersion: 'TLSv1.3' },
    auth,
    backend,
    version: '9.9.9',
    readConsoleFile,
    advertisedAddress: '127.0.0.1:4001',
    peerAddress: '127.0.0.1:4002',
    hosts: () => true,
    awaitsCluster: false,
    proxies: [],
    bodyBytesMax,
    accountBytes,
    certificateExpiries: () => [],
    allowOrigins: [],
    alwaysUnauthorized: false,
    slowMs: 0,
    doubleQuotedStrings: backend.doubleQuotedStrings,
    onSlow: () => {},
    requestIdPrefix: 'test',
    nowMs: () => performance.now(),
    reads: { rowsMax, bytesMax: resultBytesMax, deadlineMs: 30_000 },
    transactions: { idleMs: 600_000, totalMs: 600_000 },
    queue: queueDefaults,
    firstSequence: 1_700_000_000_000_000_001n,
    onQueueFailure: () => {},
    audit: {
      refuse: true,
      record: async (event) => {
        audited.push(event);
        await nextTurn();
        return options.auditFails?.() !== true;
      },
    },
    onDenied: (denial) => denials.push(denial),
    onFault: (_requestId, error) => faults.push(error),
    ...options.apiServer,
  });
  backend.onListQueries = () => apiServer.queries();
  backend.onKill = (id) => apiServer.kill(id);
  backend.apiServerStatistics = apiServer.statistics;
  backend.onReloadUsers = () => {
    const reload = auth.reload();
    return { kind: 'reloaded', reload, cutOff: apiServer.revokeAccess(reload) };
  };
  await apiServer.listen({ host: '127.0.0.1', port: 0 });
  const { port } = apiServer.server.address() as AddressInfo;
  const agent = newAgent(undefined);
  const agents = new Map<object, Agent>();
  context.after(async () => {
    for (const each of [agent, ...agents.values()]) each.destroy();
    await apiServer.close(100);
    await auth.close();
    backend.close();
    rmSync(directory, { recursive: true, force: true });
  });
  const agentFor = (identity: SendOptions['identity']): Agent => {
    if (identity === undefined) return agent;
    const clientAgent = agents.get(identity) ?? newAgent(identity);
    agents.set(identity, clientAgent);
    return clientAgent;
  };
  return {
    apiServer,
    auth,
    backend,
    port,
    certificate,
    denials,
    audited,
    faults,
    writeAuthFile: (text) => {
      authFile = text;
    },
    send: async (method, path, sendOptions = {}) => {
      const clientAgent = agentFor(sendOptions.identity);
      const response = await send(clientAgent, port, method, path, sendOptions);
      const type = response.headers['content-type'] ?? '';
      const fault = findUndocumented(method, path, { ...response, type });
      if (fault !== undefined && options.apiServer?.alwaysUnauthorized !== true)
        throw new Error(fault);
      return response;
    },
  };
};

const send = (
  agent: Agent,
  port: number,
  method: string,
  path: string,
  sendOptions: SendOptions,
): Promise<TestResponse> => {
  const { user, password = testPassword, body } = sendOptions;
  const headers = {
    ...(user === undefined ? {} : { Authorization: basic(user, password) }),
    ...(body === undefined || sendOptions.headers?.['Transfer-Encoding'] === 'chunked'
      ? {}
      : { 'Content-Length': String(Buffer.byteLength(body)) }),
    ...sendOptions.headers,
  };
  return new Promise((resolve, reject) => {
    const outgoing = httpsRequest(
      { agent, host: '127.0.0.1', servername: 'localhost', port, method, path, headers },
      (incoming) => {
        const chunks: Buffer[] = [];
        incoming.on('data', (chunk: Buffer) => chunks.push(chunk));
        incoming.on('error', reject);
        incoming.on('end', () => {
          const { statusCode: status = 0, headers: received, rawHeaders } = incoming;
          const text = Buffer.concat(chunks).toString();
          resolve({ status, headers: received, rawHeaders, text });
        });
      },
    );
    outgoing.on('error', reject);
    outgoing.end(body);
  });
};

/** The JSON of a response. */
export const jsonOf = (response: TestResponse): unknown => JSON.parse(response.text);

/** Rolls back the transaction that a response began, if any. The next would wait for its end. */
export const rollBackBegun = async (
  { send }: TestApiServer,
  path: string,
  response: TestResponse,
  { body: _body, ...credentials }: SendOptions,
): Promise<void> => {
  if (!/^\/db\/transaction(?:\?|$)/.test(path) || response.status !== 200) return;
  const { id } = jsonOf(response) as { readonly id: string };
  await send('DELETE', `/db/transaction/${id}`, credentials);
};

/** Records the commands that an API server proposes. */
export const recordProposals = (backend: LocalBackend): Command[] => {
  const commands: Command[] = [];
  const { propose } = backend;
  backend.propose = (proposal) => {
    commands.push(decodeCommand(proposal.command));
    return propose(proposal);
  };
  return commands;
};
