// A data directory with an unsupported format version is refused and left untouched.
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster, stockade } from '#test/e2e/support/cluster.ts';
import { RunningCommand } from '#test/e2e/support/running-command.ts';

const cluster = await Cluster.start(1);
after(() => cluster.remove());
await cluster.execute(0, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES (1)']);
const node = cluster.file.nodes[0] ?? assert.fail('the cluster has no node');
await cluster.stop();

const checksums = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
    const path = join(directory, name);
    return statSync(path).isFile() ? `${name} ${hash('sha1', readFileSync(path))}` : name;
  });

for (const version of [1, 3]) {
  test(`a data directory of version ${version} is refused and not modified`, async (t) => {
    const path = join(node.data, 'identity.json');
    const original = readFileSync(path, 'utf8');
    t.after(() => writeFileSync(path, original));
    writeFileSync(path, JSON.stringify({ ...JSON.parse(original), version }));
    const before = checksums(node.data);
    for (const args of [
      ['run', '--config', node.config],
      ['recover', node.data],
    ]) {
      const running = new RunningCommand(args);
      t.after(() => running.kill('SIGKILL'));
      assert.equal(await running.waitForExit(), 5, running.stderr);
      assert.match(running.stderr, new RegExp(`has format version ${version}, .* only version 2`));
    }
    assert.deepEqual(checksums(node.data), before);
  });
}

test('recover reads the current version, given a node directory or its data directory', async (t) => {
  const root = temporaryDirectory(t);
  cpSync(node.data, join(root, 'data'), {
    recursive: true,
    filter: (path) => !path.endsWith('.sock'),
  });
  writeFileSync(join(root, 'node.yaml'), '');
  const { code, stdout, stderr } = await stockade(['recover', root]);
  assert.equal(code, 0, stderr);
  assert.match(stdout, /\bn1\b/);
  assert.equal((await stockade(['recover', join(root, 'data')])).stdout, stdout);
});
