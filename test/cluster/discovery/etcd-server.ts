// Runs a single-member etcd on loopback, with TLS on its client port, and JWTs as tokens.

import { type ChildProcess, spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { clusterIdFromBytes } from '#base/identity/names.ts';
import { eventually } from '#test/harness/wait.ts';
import { createAuthority, issueHttps } from '#test/security/tls/test-pki.ts';

const freePort = (): Promise<number> =>
  new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const address = server.address();
      server.close(() => resolve(typeof address === 'object' ? (address?.port ?? 0) : 0));
    });
  });

export class EtcdServer {
  readonly endpoint: string;
  /** Path of the authority's certificate. */
  readonly caFile: string;
  readonly #directory: string;
  readonly #child: ChildProcess;

  private constructor(directory: string, endpoint: string, caFile: string, child: ChildProcess) {
    this.#directory = directory;
    this.endpoint = endpoint;
    this.caFile = caFile;
    this.#child = child;
  }

  static async start(): Promise<EtcdServer> {
    const directory = mkdtempSync(join(tmpdir(), 'stockade-etcd-'));
    const cluster = clusterIdFromBytes(Buffer.alloc(16, 7));
    const authority = createAuthority({ kind: 'client', cluster });
    const pair = issueHttps({ authority, cluster, hosts: ['127.0.0.1'] });
    const file = (name: string, text: string): string => {
      writeFileSync(join(directory, name), text, { mode: 0o600 });
      return join(directory, name);
    };
    const ca = file('ca.crt', authority.certificate);
    const [certificate, key] = [file('etcd.crt', pair.certificate), file('etcd.key', pair.key)];
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const signingKey = file('jwt.key', String(privateKey.export({ type: 'sec1', format: 'pem' })));
    const url = `https://127.0.0.1:${await freePort()}`;
    const peers = `http://127.0.0.1:${await freePort()}`;
    const args = [
      '--data-dir',
      join(directory, 'data'),
      '--log-level',
      'error',
      '--listen-client-urls',
      url,
      '--advertise-client-urls',
      url,
      '--listen-peer-urls',
      peers,
      '--initial-advertise-peer-urls',
      peers,
      '--initial-cluster',
      `default=${peers}`,
      '--cert-file',
      certificate,
      '--key-file',
      key,
      '--auth-token',
      `jwt,priv-key=${signingKey},sign-method=ES256`,
    ];
    const child = spawn('etcd', args, { stdio: 'ignore', env: { PATH: process.env['PATH'] } });
    const etcd = new EtcdServer(directory, url, ca, child);
    await eventually('etcd responds', () => etcd.#responds());
    return etcd;
  }

  async stop(): Promise<void> {
    const exited = new Promise((resolve) => this.#child.once('exit', resolve));
    this.#child.kill();
    await exited;
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #responds(): Promise<boolean> {
    const ca = readFileSync(this.caFile);
    return new Promise((resolve) => {
      const probe = request(`${this.endpoint}/health`, { ca, timeout: 2000 }, (response) => {
        response.resume();
        resolve(response.statusCode === 200);
      });
      probe.on('timeout', () => probe.destroy());
      probe.on('error', () => resolve(false));
      probe.end();
    });
  }
}
