// A node whose directories are symbolic links, and whose program disappears while it runs.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { programWithEngine } from '#test/e2e/support/other-engine.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';

test('a node runs from linked directories, and is ready only while readers can start', async (t) => {
  let cluster: Cluster | undefined;
  t.after(() => cluster?.stop());
  const parent = temporaryDirectory(t);
  const at = (...names: readonly string[]): string => join(parent, ...names);
  const portBase = await freePortBase(1);
  const effects = { files: systemFiles, random: cryptoRandom, progress: () => undefined };
  prepareDirectory({ root: at('root'), count: 1, portBase, hashCost: bcryptCostMin, ...effects });
  renameSync(at('root', 'n1', 'data'), at('disk'));
  symlinkSync(at('disk'), at('root', 'n1', 'data'));
  symlinkSync('root', at('link'));
  mkdirSync(at('copy'));
  const program = programWithEngine(at('copy'), {});
  const reader = program.replace(/cli\/main(?=\.\w+$)/, 'db/workers/reader/reader-main');
  const node = await Cluster.resume(at('link'), portBase, 1, [], program);
  cluster = node;
  const expectState = (status: number, alarm: RegExp) =>
    eventually(`/readyz gives ${status}, with the alarms ${alarm}`, async () => {
      const { text } = await node.request(0, '/status?key=alarms');
      return alarm.test(text) && (await node.request(0, '/readyz')).status === status;
    });

  const text = readFileSync(reader);
  writeFileSync(reader, 'process.exit(1);');
  const read = await node.request(0, '/db/query', { body: '["SELECT 1"]' });
  assert.match(read.text, /cannot start readers/);
  await expectState(503, /exit at once.*readers_failed/);
  writeFileSync(reader, text);
  await expectState(200, /^(?!.*readers_failed)/s);
  await node.execute(0, ['CREATE TABLE t(a)']);
  const status = await stockade(['status', '--data', at('link', 'n1')]);
  assert.equal(status.code, 0, status.stderr);
  assert.match((await node.request(0, '/status?key=node.memory_bytes')).text, /^\d{9,}/);

  renameSync(at('copy'), at('gone'));
  await expectState(503, /was deleted.*readers_failed/);
});
