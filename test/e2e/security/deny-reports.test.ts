// What `deny` and `user` say about denials that do more, or less, than an operator expects.
import assert from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';
import { opensslPki } from '#test/security/tls/openssl-pki.ts';

process.umask(0o077);

test('a user that is added again, and a certificate that names no user', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const node = await initFirst(cluster);
  await node.serve();
  const run = async (...args: readonly string[]): Promise<string> => {
    const command = cluster.command([...args, '--data', node.directory]);
    const { stdout, stderr } = await command.expectExit();
    return stdout + stderr;
  };
  const apply = (users: readonly object[]): Promise<string> => {
    writeFileSync(node.pathOf('users.json'), JSON.stringify(users));
    return run('user', 'apply', node.pathOf('users.json'));
  };
  const others = JSON.parse(await run('user', 'export'));
  const all = [...others, { username: 'shop', password: null, perms: ['query'] }];
  assert.doesNotMatch(await apply(all), /denied/);
  await apply(others);
  assert.match(await apply(all), /of shop stay denied.*stockade deny --lift --user shop\n/);
  assert.match(await run('deny', '--lift', '--user', 'shop'), /no longer denied/);

  assert.doesNotMatch(await run('deny', '--user', 'shop'), /NOT denied/);
  await node.stop();
  appendFileSync(node.pathOf('certs/client-ca.crt'), opensslPki(cluster.directory).intermediate);
  await node.serve();
  assert.match(
    await run('deny', '--user', 'shop'),
    /^only the certificates that name user:shop.*NOT denied.*stockade deny --certificate FILE/s,
  );
  assert.match(await run('user', 'remove', 'shop'), /NOT denied.*each one of shop: stockade deny/);
});
