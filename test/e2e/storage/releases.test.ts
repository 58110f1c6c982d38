// This version opens the data directory and the archive of every release (release-data-main.ts).
// If this test fails, the change has broken a format: see docs/guides/upgrading.md#compatibility.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { version } from '#base/version.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { writeNodeCertificates } from '#cli/admission/prepare-first-node.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { contentHashOf } from '#test/backup/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { programWithNextSqlite } from '#test/e2e/support/other-engine.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { sendRequest } from '#test/harness/request.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { filesWith, secretsIn } from '#test/support/secret-files.ts';
import type { ReleaseData } from './release-data-main.ts';

process.umask(0o077);

const releases = join(import.meta.dirname, '../../data/releases');

/** Gives the node certificates from new CAs, and returns the one for clients. */
const issueCertificates = (root: string): string => {
  const { name, cluster } = readDirectoryIdentity(join(root, 'n1', 'data'), systemFiles);
  const authority = AuthorityDirectory.create(join(root, 'authority'), { cluster });
  const hosts = { host: '127.0.0.1', peerHosts: ['127.0.0.1'], httpsHosts: ['127.0.0.1'] };
  const certs = join(root, 'n1', 'certs');
  mkdirSync(certs);
  writeNodeCertificates(certs, name, hosts, authority, (path, text) => writeFileSync(path, text));
  return authority.trust('client');
};

const builds = {
  'this release': () => stockadeProgram,
  ...(isFullSize && { 'a build with the next SQLite': programWithNextSqlite }),
};
const cases = readdirSync(releases).flatMap((name) =>
  Object.entries(builds).map(([build, programIn]) => ({ name, build, programIn })),
);

test('this minor version has its data', () => {
  assert.ok(readdirSync(releases).includes(`${version.replace(/\d+$/, '0')}.tar.gz`));
});

for (const { name, build, programIn } of cases) {
  test(`${build} opens the data in ${name}`, async (t) => {
    const program = programIn(temporaryDirectory(t));
    const succeed = async (...args: readonly string[]): Promise<string> =>
      (await new RunningCommand(args, { program }).expectExit()).stdout;
    const root = temporaryDirectory(t);
    execFileSync('tar', ['-xzf', join(releases, name), '--no-same-owner', '-C', root]);
    const expected = JSON.parse(readFileSync(join(root, 'expected.json'), 'utf8')) as ReleaseData;
    if (expected.arch !== process.arch)
      return skipOutsideCi(t, 'entries replay only on their architecture');

    await t.test('its archive is listed, verified and restored', async () => {
      const store = ['--store', join(root, 'backups.json')];
      assert.match(
        await succeed('history', ...store),
        /admin {2}(?:- {2}127\.0\.0\.1 {2})?CREATE TABLE logged/,
      );
      await succeed('backups', 'verify', ...store);
      await succeed('restore', ...store, '--output', join(root, 'restored.sqlite'));
      assert.equal(contentHashOf(join(root, 'restored.sqlite')), expected.content);
    });

    const agent = new Agent({ ca: issueCertificates(root) });
    const port = await freePortBase(1);
    const start = async (t: TestContext, ...flags: readonly string[]): Promise<RunningCommand> => {
      const node = new RunningCommand(
        [
          ...['run', '--config', join(root, 'n1', 'node.yaml'), ...flags],
          ...['--http.listen', `127.0.0.1:${port}`, '--peer.listen', `127.0.0.1:${port + 1}`],
        ],
        { program },
      );
      t.after(() => node.stop());
      await node.waitForOutput(/"msg":"serving"/);
      return node;
    };

    await t.test('a cluster is rebuilt from its archive, and continues it', async (t) => {
      const copy = temporaryDirectory(t);
      for (const name of ['backups', 'backups.json']) {
        cpSync(join(root, name), join(copy, name), { recursive: true });
      }
      const storeFile = join(copy, 'backups.json');
      const node = await start(
        t,
        ...['--node.data', join(copy, 'data'), '--backup.auto.store', storeFile],
        ...['--cluster.bootstrapExpect', '1', '--cluster.join', `127.0.0.1:${port + 1}`],
        '--backup.auto.rebuild=true',
      );
      await node.stop();
      assert.match(readdirSync(join(copy, 'backups')).join(), /stockade-cluster-\w+-after-/);
      await succeed('backups', 'verify', '--store', storeFile);
      await succeed('restore', '--store', storeFile, '--output', join(copy, 'restored.sqlite'));
      assert.equal(contentHashOf(join(copy, 'restored.sqlite')), expected.content);
    });

    await t.test('its node replays the log, and has its rows, keys and users', async (t) => {
      const data = join(root, 'n1', 'data');
      const post = async (name: string, path: string, body: string, headers = {}) => {
        const options = { user: { name, password: expected.passwords[name] ?? '' }, body, headers };
        return retryUntilReady(() => sendRequest(agent, port, path, options));
      };
      // A single node switches its format at once.
      const secrets = secretsIn(readFileSync(join(root, 'auth.json'), 'utf8'));
      const first = await start(t);
      await first.waitForOutput(/members and users are kept outside the database/);
      assert.deepEqual(filesWith(secrets, join(data, 'db')), []);
      assert.notDeepEqual(filesWith(secrets, join(data, 'raft')), []);
      assert.match(readFileSync(join(data, 'identity.json'), 'utf8'), /"version": 3/);
      await first.stop();
      await start(t);
      for (const { path, body, headers, response } of expected.requests) {
        const user = path === '/db/query' ? 'reader' : 'admin';
        assert.deepEqual((await post(user, path, body, headers)).json, response, body);
      }
      const written = await post('admin', '/db/execute', '["INSERT INTO logged VALUES (3)"]');
      assert.match(written.text, /"last_insert_id":3/);
      await succeed('audit', 'verify', '--data', join(root, 'n1'));
    });
  });
}
