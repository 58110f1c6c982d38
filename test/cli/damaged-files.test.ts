// An error about a damaged file names its path.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { prepareNode } from '#test/e2e/lifecycle/prepared-node.ts';
import { RunningCommand } from '#test/harness/command.ts';

test('run and check name a damaged key or auth file', async () => {
  const { config, auth } = await prepareNode();
  for (const path of [join(dirname(config), 'certs', 'peer.key'), auth]) {
    const intact = readFileSync(path);
    writeFileSync(path, intact.subarray(0, 60));
    for (const name of ['run', 'check']) {
      const command = new RunningCommand([name, '--config', config]);
      assert.equal(await command.waitForExit(), 78);
      assert.ok((command.stdout + command.stderr).includes(path), command.stdout + command.stderr);
    }
    writeFileSync(path, intact);
  }
});
