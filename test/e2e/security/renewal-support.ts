// Three separately started nodes under load, for the tests of renewal and CA rotation. Set
// STOCKADE_TEST_FULL=1 to run those tests at full size.

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { connect } from 'node:tls';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import type { ClusterNode } from '#test/harness/node.ts';
import { prepareUp } from '#test/harness/up.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

export const allNodes = [0, 1, 2] as const;

/** Each request has a new connection, which trusts the client CAs that its node trusts. */
export const startRenewalCluster = async (): Promise<Cluster> => {
  // The tests count any election as a failure of the renewal.
  const cluster = new Cluster(await prepareUp(3, `raft.electionMs: ${steadyElectionMs}\n`));
  for (const at of allNodes) cluster.node(at).start();
  await waitUntilServing(cluster);
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY)']);
  return cluster;
};

export const readCertsFile = (cluster: Cluster, at: number, file: string): string =>
  readFileSync(cluster.node(at).pathOf('certs', file), 'utf8');

/** Runs a command on n1, and asserts its exit code. */
export const expectExit = (cluster: Cluster, code: number, ...args: readonly string[]) =>
  cluster.command([...args, '--data', cluster.node(0).directory]).expectExit(code);

/** Waits until each node has served a read that needs the leader. */
export const waitUntilServing = async (cluster: Cluster, nodes: readonly number[] = allNodes) => {
  for (const at of nodes) {
    await eventually(`n${at + 1} is ready`, async () => {
      const path = '/db/query?level=linearizable&q=SELECT+1';
      return (await cluster.request(at, path).catch(() => undefined))?.status === 200;
    });
  }
};

/** The certificate that a node's API presents. */
export const servedCertificate = ({ host, port }: ClusterNode): Promise<X509Certificate> =>
  new Promise((resolve, reject) => {
    const socket = connect({ host, port, rejectUnauthorized: false }, () => {
      resolve(new X509Certificate(socket.getPeerCertificate().raw));
      socket.destroy();
    }).on('error', reject);
  });

let nextId = 0;

/** Writes through these nodes until `stop`, which checks the rows and returns the failures. */
export const startLoad = (cluster: Cluster, nodes: readonly number[] = allNodes) => {
  const [acknowledged, failures]: [number[], string[]] = [[], []];
  let isStopped = false;
  const loops = nodes.map(async (at) => {
    while (!isStopped) {
      const id = nextId++;
      const failure = await tryWrite(cluster, at, `INSERT INTO t VALUES (${id})`).catch(String);
      if (failure === undefined) acknowledged.push(id);
      else failures.push(`n${at + 1}: ${failure}`);
      await setTimeout(isFullSize && failure === undefined ? 0 : 100);
    }
  });
  const halt = async (): Promise<void> => {
    isStopped = true;
    await Promise.all(loops);
  };
  return {
    [Symbol.asyncDispose]: halt,
    stop: async () => {
      await halt();
      await waitUntilServing(cluster, [0]);
      const query = `SELECT count(*) FROM t WHERE id IN (SELECT value FROM json_each(?))`;
      const body = JSON.stringify([[query, JSON.stringify(acknowledged)]]);
      const { text } = await cluster.request(0, '/db/query?level=linearizable', { body });
      assert.ok(acknowledged.length > 0 && text.includes(`[[${acknowledged.length}]]`), text);
      return { writes: acknowledged.length, failures };
    },
  };
};

/** Sends a write once. Returns the response if it is a failure. */
const tryWrite = async (cluster: Cluster, at: number, sql: string): Promise<string | undefined> => {
  const body = JSON.stringify([sql]);
  const { status, text } = await cluster.request(at, '/db/execute', { body });
  return status === 200 && !text.includes('"error"') ? undefined : text;
};
