// When all certificates expire, existing peer connections continue and nodes report the problem but
// refuse to restart. One offline command per node recovers without data loss.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { eventually, retryDuringElection } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';
import { certsProgram } from '#test/programs.ts';
import { oidServerAuth } from '#test/tls/der.ts';
import { type Changes, issueHostile, namesOf, uriOf } from '#test/tls/hostile-certificates.ts';

/** The initial lifetime of the expiring certificates. */
const firstLifetimeMs = 4000;
const allNodes = [0, 1, 2] as const;

let cluster: FormedCluster;

before(async () => {
  cluster = await FormedCluster.prepare();
  const [second = '', third = ''] = await cluster.init(['n2', 'n3']);
  const joins = [cluster.join(1, second), cluster.join(2, third)];
  for (const run of joins) await run.waitForOutput(/is a member/);
  await cluster.execute(0, 'CREATE TABLE t (a)', 'INSERT INTO t VALUES (1), (2), (3)');
});
after(() => cluster.remove());

/** Reissues all certificates with the given expiry time and the same names, keys and CAs. */
const reissueCertificates = (notAfter: Date): void => {
  const authorityDirectory = join(cluster.data(0), 'authority');
  const read = (...path: readonly string[]): string => readFileSync(join(...path), 'utf8');
  const authority = (kind: string): Changes['authority'] => ({
    certificate: read(authorityDirectory, `${kind}-ca.crt`),
    key: read(authorityDirectory, `${kind}-ca.g1.key`),
  });
  for (const at of allNodes) {
    const certs = join(cluster.data(at), 'certs');
    const { cluster: id } = JSON.parse(read(cluster.data(at), 'data', 'identity.json')) as {
      cluster: string;
    };
    const write = (name: string, changes: Changes): void => {
      const key = read(certs, `${name}.key`);
      const { certificate } = issueHostile({ ...changes, key, notAfter });
      writeFileSync(join(certs, `${name}.crt`), certificate);
    };
    const uri = uriOf(`n${at + 1}`, 'node', id);
    const [peer, client] = [authority('peer'), authority('client')];
    assert.ok(peer !== undefined && client !== undefined);
    write('peer', { authority: peer, names: namesOf(uri), subject: `n${at + 1}` });
    write('https', {
      authority: client,
      names: namesOf(undefined),
      purposes: [oidServerAuth],
      subject: '127.0.0.1',
    });
  }
};

const run = (at: number): RunningCommand =>
  cluster.start(['run', '--config', join(cluster.data(at), 'node.yaml')]);

/** A request without certificate verification, because the server's has expired. */
const requestUnverified = (at: number, path: string, body?: string): Promise<[number, string]> =>
  new Promise((resolve, reject) => {
    const outgoing = request(
      {
        host: '127.0.0.1',
        port: cluster.portBase + 10 * at,
        path,
        method: body === undefined ? 'GET' : 'POST',
        rejectUnauthorized: false,
        auth: `admin:${readFileSync(join(cluster.data(0), 'admin.password'), 'utf8').trim()}`,
        headers: body === undefined ? {} : { 'content-type': 'application/json' },
        agent: false,
      },
      (response) => {
        let text = '';
        response.on('data', (chunk: Buffer) => {
          text += chunk.toString();
        });
        response.on('end', () => resolve([response.statusCode ?? 0, text]));
      },
    );
    outgoing.on('error', reject);
    outgoing.end(body);
  });

/** How often node `at` has reloaded a certificate. */
const countReloads = (at: number, name: string): number =>
  readFileSync(join(cluster.data(at), 'node.log'), 'utf8')
    .split('\n')
    .filter((line) => line.includes('reloaded the changed certificate files'))
    .filter((line) => line.includes(`"certificate":"${name}"`)).length;

/**
 * Installs short-lived certificates and returns their expiry time. Nodes load only valid
 * certificates, so on a slow machine it retries with a longer lifetime.
 */
const installExpiringCertificates = async (pids: readonly number[]): Promise<Date> => {
  let lifetimeMs = firstLifetimeMs;
  return eventually('all nodes use short-lived certificates', async () => {
    const reloadCounts = (): readonly number[] =>
      allNodes.flatMap((at) => [countReloads(at, 'peer'), countReloads(at, 'https')]);
    const before = reloadCounts();
    lifetimeMs *= 2;
    const expiry = new Date(Math.ceil((Date.now() + lifetimeMs) / 1000) * 1000);
    reissueCertificates(expiry);
    for (const pid of pids) process.kill(pid, 'SIGHUP');
    while (Date.now() < expiry.getTime()) {
      if (reloadCounts().every((count, at) => count > (before[at] ?? 0))) return expiry;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    return undefined;
  });
};

/** Every file of a data directory, as one hash. */
const hashDirectory = (directory: string): string => {
  const hash = createHash('sha256');
  const names = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();
  for (const name of names) hash.update(name).update(readFileSync(name));
  return hash.digest('hex');
};

test('EXP-01 EXP-02 EXP-03 expiry of all certificates is reported, and one command per node recovers', async () => {
  const pids = await Promise.all(
    allNodes.map(async (at) => (await cluster.status(at)).processes.node),
  );
  const expiry = await installExpiringCertificates(pids);
  for (const at of allNodes) {
    await eventually('the node reports why it is not ready', async () => {
      const [status, text] = await requestUnverified(at, '/readyz');
      return status === 503 && text.includes(`certificate peer expired on ${expiry.toISOString()}`);
    });
  }
  await assert.rejects(cluster.request(0, '/readyz'), { code: 'CERT_HAS_EXPIRED' });
  for (const at of allNodes) {
    for (const name of ['peer', 'https']) {
      const output = new RegExp(
        `certificate ${name} expired on .*renew it with stockade-certs renew`,
      );
      await eventually('the expiry is logged', () =>
        Promise.resolve(output.test(readFileSync(join(cluster.data(at), 'node.log'), 'utf8'))),
      );
    }
  }
  // Established connections survive for the grace period.
  const insert = JSON.stringify(['INSERT INTO t VALUES (4)']);
  for (const at of allNodes) {
    const { status, text } = await retryDuringElection(async () => {
      const [code, output] = await requestUnverified(at, '/db/execute', insert);
      return { status: code, text: output };
    });
    assert.equal(status, 200, text);
    assert.doesNotMatch(text, /error/);
  }
  await cluster.stopAll();
  const starts = allNodes.map(run);
  for (const refused of starts) {
    assert.equal(await refused.waitForExit(), 78);
    assert.match(
      refused.stderr,
      /the peer certificate expired on .*\n {2}Renew it with `stockade-certs renew`/,
    );
  }
  for (const at of allNodes) {
    const data = join(cluster.data(at), 'data');
    const before = hashDirectory(data);
    const authority = join(cluster.data(0), 'authority');
    const renew = ['renew', join(cluster.data(at), 'certs'), '--authority', authority];
    const renewed = spawnSync(process.execPath, [certsProgram, ...renew], { encoding: 'utf8' });
    assert.equal(renewed.status, 0, renewed.stderr);
    assert.equal(hashDirectory(data), before, 'data untouched');
  }
  for (const node of allNodes.map(run)) await node.waitForOutput(/serving/);
  assert.match(await cluster.query(0, 'SELECT count(*) FROM t'), /\[\[6\]\]/);
  assert.doesNotMatch(await cluster.execute(2, 'INSERT INTO t VALUES (5)'), /error/);
  await eventually(
    'the node is ready',
    async () => (await cluster.request(1, '/readyz')).status === 200,
  );
});
