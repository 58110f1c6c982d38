// A script that commits in two parts, and what its errors may claim. For the tests of faults.
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { newUser } from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { Entrance } from './entrance.ts';
import type { Reply, Script, Way } from './way.ts';

/** Nothing is unique, so a doubled write is stored. */
export const createPartsSql = 'CREATE TABLE part(call, number)';
export const selectPartsSql =
  'SELECT call, group_concat(number ORDER BY rowid) FROM part GROUP BY 1';

/** The pragma and the query end the first write, on the ways that divide a script. */
export const scriptInParts = (call: string, query: string): Script => [
  { sql: 'INSERT INTO part VALUES (?, 1)', values: [call] },
  { sql: 'PRAGMA foreign_keys=OFF' },
  { sql: query },
  { sql: 'INSERT INTO part VALUES (?, 2)', values: [call] },
];

/** Every other error tells its reader that nothing was changed. */
const mayHaveChanged =
  /OUTCOME_UNKNOWN|PARTLY_APPLIED|"applied":"(?:unknown|yes)"|\bclosed"?$|"closed"/;

/** The replies that are not true, given the rows of `selectPartsSql`. */
export const untrueOf = (
  replies: ReadonlyMap<string, Reply>,
  rows: readonly (readonly unknown[])[],
): readonly string[] =>
  [...replies].flatMap(([call, { hasFailed, text }]) => {
    const stored =
      rows
        .find(([name]) => name === call)
        ?.slice(1)
        .join() ?? '';
    const failed = mayHaveChanged.test(text) ? ['', '1', '1,2'] : [''];
    const isTrue = (hasFailed ? failed : ['1,2']).includes(stored);
    return isTrue ? [] : [`${call} has stored "${stored}", and says: ${text}`];
  });

/** Gives the user `scripts` a new token, which revokes the last. The nodes notice by themselves. */
export const renewToken = (t: TestContext, { file, portBase }: Cluster): Entrance => {
  const { entry, bearer } = newUser('scripts', { perms: ['all'], password: null });
  const users = JSON.parse(readFileSync(file.auth, 'utf8')) as readonly { username: string }[];
  const others = users.filter(({ username }) => username !== entry.username);
  writeFileSync(`${file.auth}.new`, JSON.stringify([...others, entry]), { mode: 0o600 });
  renameSync(`${file.auth}.new`, file.auth);
  const token = bearer.replace('Bearer ', '');
  const urls = file.nodes.map(({ url }) => url);
  const entrance = new Entrance({ port: portBase, urls, ca: file.ca, token });
  t.after(() => entrance.close());
  return entrance;
};

/** Sends such scripts on each of the ways until they are stopped, and never retries one. */
export const startScripts = async (t: TestContext, cluster: Cluster, ways: readonly Way[]) => {
  await cluster.execute(0, [createPartsSql]);
  let entrance = renewToken(t, cluster);
  const replies = new Map<string, Reply>();
  const stopping = new AbortController();
  t.after(() => stopping.abort());
  /** The credential with which each way has last succeeded. */
  const served = new Map<Way, Entrance>();
  const loops = ways.map(async (way) => {
    for (let count = 0; !stopping.signal.aborted; count++) {
      const [call, used] = [`${way.name} ${count}`, entrance];
      const reply = await way.run(used, scriptInParts(call, 'SELECT count(*) FROM part'));
      replies.set(call, reply);
      if (!reply.hasFailed) served.set(way, used);
      await setTimeout(300 * Math.random());
    }
  });
  const waitUntilServed = () =>
    eventually('each way runs a script', async () =>
      ways.every((way) => served.get(way) === entrance),
    );
  await waitUntilServed();
  return {
    /** Revokes the token of the scripts in progress, and waits until later ones succeed. */
    revoke: async (): Promise<void> => {
      entrance = renewToken(t, cluster);
      await waitUntilServed();
    },
    stopAndCheck: async (): Promise<void> => {
      stopping.abort();
      await Promise.all(loops);
      const failures = [...replies.values()].filter(({ hasFailed }) => hasFailed);
      t.diagnostic(`${failures.length} of ${replies.size} scripts have failed`);
      for (const at of cluster.indexes)
        assert.deepEqual(untrueOf(replies, await cluster.queryReplica(at, selectPartsSql)), []);
    },
  };
};
