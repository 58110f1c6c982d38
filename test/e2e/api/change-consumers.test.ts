// What consumers of changes meet over time: new secrets, a large entry, and reused indexes.
import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { openSink } from '#test/cluster/cdc/sink.ts';
import { stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runFirst } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

test('consumers of changes', async (t) => {
  const sink = await openSink(t);
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const save = (name: string, content: string): string => {
    writeFileSync(join(cluster.directory, name), content);
    return join(cluster.directory, name);
  };
  const store = join(cluster.directory, 'store');
  mkdirSync(store);
  save('store/stockade-store', '');
  const settings = [
    '--cdc.enabled=true',
    `--cdc.endpoint=${sink.url}`,
    `--cdc.tls.ca=${save('ca.pem', sink.ca)}`,
    `--cdc.bearerFile=${save('token', 'first')}`,
    '--cdc.transmitMinBackoffMs=50',
    `--backup.auto.store=${save('store.json', JSON.stringify({ type: 'directory', path: store }))}`,
    '--backup.auto.interval=1h',
    '--backup.auto.rebuild=true',
  ];
  let node = await runFirst(cluster, ...settings);
  let lastId = 0;
  /** Inserts a row, and returns its message with the credentials that came with it. */
  const deliverRow = async () => {
    lastId += 1;
    await cluster.execute(0, [
      'CREATE TABLE IF NOT EXISTS t(a)',
      `INSERT INTO t(rowid) VALUES (${lastId})`,
    ]);
    const { headers, payload } = await eventually('the row arrives', async () =>
      sink.accepted.find(({ body }) => body.includes(`"table":"t","new_row_id":${lastId}`)),
    );
    return { ...(payload.at(-1) ?? assert.fail()), authorization: headers.authorization };
  };
  const first = await deliverRow();

  await t.test('the token is read again on SIGHUP, and after a refusal', async () => {
    save('token', 'second');
    process.kill((await cluster.status(0)).processes.node, 'SIGHUP');
    await node.waitForOutput(/the webhook has read its secrets again/);
    assert.equal((await deliverRow()).authorization, 'Bearer second');
    save('token', 'third');
    const isCurrent = () => sink.requests.at(-1)?.headers.authorization === 'Bearer third';
    sink.response = () => ({ status: isCurrent() ? 200 : 401 });
    await deliverRow();
  });

  await t.test(
    'an entry that is too large raises an alarm, and passes without values',
    async () => {
      const isTooLarge = () => (sink.requests.at(-1)?.body.length ?? 0) > 100_000;
      sink.response = () => ({ status: isTooLarge() ? 413 : 200 });
      await cluster.execute(0, ['UPDATE t SET a = zeroblob(30000)']);
      await eventually('the alarm has the size', async () => {
        const { text } = await cluster.request(0, '/status');
        return /cannot be posted: .* 413 for entry \d+, which alone has 12\d{4} bytes/.test(text);
      });
      await node.stop();
      node = cluster.node(0).start(...settings, '--cdc.rowIdsOnly=true');
      await node.waitForOutput(/"msg":"serving"/);
      assert.equal((await deliverRow()).history, first.history, 'a restart keeps the history');
    },
  );

  const requireNewHistory = async (startAgain: () => Promise<void>): Promise<void> => {
    const old = await deliverRow();
    await node.stop();
    await startAgain();
    let latest = await deliverRow();
    while (latest.index <= old.index) latest = await deliverRow();
    assert.notEqual(latest.history, old.history);
    for (const query of [`from=${old.index + 1}&history=${old.history}`, 'from=1000'])
      assert.match((await cluster.request(0, `/db/changes?${query}`)).text, /"changes_gone"/);
  };

  await t.test('after a rebuild, an old position is gone although the log has passed it', () =>
    requireNewHistory(async () => {
      rmSync(cluster.node(0).directory, { recursive: true });
      node = await runFirst(cluster, ...settings);
    }),
  );

  await t.test('so it is after a recovery', () =>
    requireNewHistory(async () => {
      await stockade(['recover', cluster.node(0).directory, '--voters', 'n1', '--apply']);
      await cluster.node(0).serve(...settings);
    }),
  );
});
