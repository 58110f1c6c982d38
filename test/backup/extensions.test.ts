// Replays writes that use vectors and an operator's extension. A process has one list of
// extensions, so this test has its own file.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { useExtensions } from '#base/io/extension-list.ts';
import { formatNodeConfig } from '#cli/initial-files.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { compileSample, needsCompiler } from '#test/db/extensions/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { stockade } from '#test/harness/command.ts';
import { ArchivedDatabase, contentHashOf } from './support.ts';

test('vectors replay, and extensions do with --config', needsCompiler, async (t) => {
  const directory = temporaryDirectory(t);
  const sample = compileSample(directory);
  useExtensions([sample]);
  const [config, output] = [join(directory, 'node.yaml'), join(directory, 'out.sqlite')];
  const addresses = { httpListen: '127.0.0.1:1', peerListen: '127.0.0.1:2' };
  const node = formatNodeConfig({
    createdBy: 'a test',
    name: 'n1',
    authFile: 'auth.json',
    authority: undefined,
    ...addresses,
  });
  writeFileSync(config, `${node}db:\n  extensions:\n    - ${JSON.stringify(sample)}\n`);
  const database = new ArchivedDatabase(t);
  const restore = (...args: string[]) =>
    stockade(['restore', '--store', database.storeFile, '--output', output, '--force', ...args]);
  const writeVectors = (): number =>
    database.write([
      'INSERT INTO doc(v) VALUES(vector32(json_array(random() % 99, 1)))',
      'INSERT INTO near(e) SELECT vec_normalize(v) FROM doc',
      'DELETE FROM near WHERE random() % 3 = 0',
    ]);
  database.write([
    'CREATE TABLE doc(id INTEGER PRIMARY KEY, v F32_BLOB(2), n)',
    "CREATE INDEX doc_v ON doc(libsql_vector_idx(v, 'dimensions=2'))",
    'CREATE VIRTUAL TABLE near USING vec0(e float[2], chunk_size=8)',
  ]);
  writeVectors();
  await database.backUp({ vacuum: true });
  for (let count = 0; count < 5; count++) writeVectors();
  database.execute(encodeMaintenance('vacuum'));
  writeVectors();
  database.advanceClock(1000);
  const index = database.write(['UPDATE doc SET n = twice(id)']);
  database.write(['CREATE INDEX doc_n ON doc(twice(n))']);
  await database.archive();

  assert.match((await restore()).stderr, new RegExp(`entry ${index} .*--config`, 's'));
  const restored = await restore('--config', config);
  assert.equal(restored.code, 0, restored.stderr);
  assert.equal(contentHashOf(output), database.contentHash());

  // The schema of this backup needs the extension.
  await database.backUp();
  assert.match((await restore()).stderr, /twice.*--config/s);
  const args = ['backups', 'verify', '--store', database.storeFile, '--config', config];
  const verified = await stockade(args);
  assert.equal(verified.code, 0, verified.stderr);
});
