// Shared by the end-to-end tests of the write path.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { hashPassword } from '#security/auth/hash-password.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

const password = 'a password of the tests';

/** The credentials of a user that `addUsers` added. */
export const login = (name: string) => ({ name, password });

/** Adds users, by default with `query` and `execute`, and waits until every node knows them. */
export const addUsers = async (
  cluster: Cluster,
  users: readonly {
    readonly username: string;
    readonly write_timeout_ms?: number;
    readonly perms?: readonly string[];
  }[],
): Promise<void> => {
  const hash = hashPassword(password, 10);
  const file = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as unknown[];
  for (const user of users) file.push({ perms: ['query', 'execute'], ...user, password: hash });
  writeFileSync(cluster.file.auth, JSON.stringify(file));
  for (const nodeIndex of cluster.file.nodes.keys()) {
    const { status, text } = await cluster.request(nodeIndex, '/auth/reload', { method: 'POST' });
    assert.equal(status, 200, text);
  }
};

/** The process id of a node's active writer, ignoring the spare. */
export const writerPid = (cluster: Cluster, nodeIndex: number): Promise<number> =>
  eventually('the node has a writer', async () => {
    const { text } = await cluster.request(nodeIndex, '/status');
    return Number(/"writer":\{"pid":(\d+)/.exec(text)?.[1]) || undefined;
  });

/** Compares the content hashes of all nodes, and checks that no entry's digest differed. */
export const assertReplicasMatch = async (cluster: Cluster): Promise<void> => {
  const verification = await eventually('the content of all nodes is compared', async () => {
    const { json } = await cluster.request(0, '/consistency?timeout=30s', { method: 'POST' });
    const { content } = json as {
      readonly content?: {
        readonly result: string;
        readonly nodes: readonly { readonly agrees: boolean | null }[];
      } | null;
    };
    return content?.nodes.every(({ agrees }) => agrees !== null) === true && content.result;
  });
  assert.equal(verification, 'agree');
  for (let nodeIndex = 0; nodeIndex < cluster.nodeCount; nodeIndex++) {
    assert.match(
      (await cluster.request(nodeIndex, '/metrics')).text,
      /^stockade_digest_mismatches_total 0$/m,
    );
  }
};

/** The content hashes, once this many nodes have reported. */
export const contentHashes = (cluster: Cluster, count: number): Promise<readonly string[]> =>
  eventually('all nodes report their content hash', async () => {
    const { json } = await cluster.request(0, '/consistency', { method: 'POST' });
    const { content } = json as { content?: { nodes: readonly { digest: string }[] } | null };
    const digests = content?.nodes.map(({ digest }) => digest).filter((one) => one !== '') ?? [];
    return digests.length === count && digests;
  });

/** Has a node discard what it has logged so far, so that a stopped node needs a snapshot. */
export const compactLog = async (cluster: Cluster, nodeIndex: number): Promise<void> => {
  const raftStatus = async () => {
    const { json } = await cluster.request(nodeIndex, '/status');
    return (json as { store: { raft: { commit_index: number; last_snapshot_index: number } } })
      .store.raft;
  };
  const { commit_index: index } = await raftStatus();
  // The archive, and a follower that has only just stopped, hold entries back for a moment.
  await eventually('the log is compacted', async () => {
    await cluster.execute(nodeIndex, [
      'CREATE TABLE IF NOT EXISTS compacted (x)',
      'DELETE FROM compacted',
    ]);
    await cluster.request(nodeIndex, '/snapshot?trailing_logs=1', { method: 'POST' });
    return (await raftStatus()).last_snapshot_index >= index;
  });
};
