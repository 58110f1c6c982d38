// The memory budget: its default, the limits that follow from it, and the manual's table.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { type TestContext, test } from 'node:test';
import { parseConfig } from '#config/config.ts';
import { accountBytesOf, memoryWarnings, readerProcessCount } from '#config/node-memory.ts';

const mib = 2 ** 20;
const textOf = (path: string): string =>
  readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

const configIn = (t: TestContext, containerBytes: number, flags = {}, nodesOnMachine = 1) => {
  t.mock.method(process, 'constrainedMemory', () => containerBytes);
  return parseConfig({
    flags: new Map(Object.entries(flags).map(([key, value]) => [key, String(value)])),
    environment: {},
    file: { path: '/srv/node.yaml', text: textOf('config/node.yaml') },
    nodesOnMachine,
  });
};

test("the budget is the container's limit, or half of the machine, divided among its nodes", (t) => {
  assert.equal(configIn(t, 900 * mib).node.memoryBytes, 900 * mib);
  assert.equal(configIn(t, 900 * mib, {}, 3).node.memoryBytes, 300 * mib);
  const half = Math.max(512 * mib, Math.floor(totalmem() / 2));
  for (const unlimited of [0, 2 ** 64]) assert.equal(configIn(t, unlimited).node.memoryBytes, half);
  assert.equal(configIn(t, 900 * mib, { 'node.memoryBytes': 2 ** 29 }).node.memoryBytes, 2 ** 29);
});

test('a budget that is too small is refused with the minimum', (t) => {
  assert.throws(() => configIn(t, 0, { 'node.memoryBytes': 100 * mib }), {
    code: 'config_invalid',
    message: /minimum of 402653184/,
  });
});

test('settings override the limits that follow from the budget, with a warning if they do not fit', (t) => {
  for (const bytes of [100, 384, 512, 900])
    assert.deepEqual(memoryWarnings(configIn(t, bytes * mib), 16), []);
  const flags = { 'db.readMemoryBytes': 2 ** 30, 'db.writeMemoryBytes': 2 ** 27, 'db.readers': 20 };
  const config = configIn(t, 512 * mib, flags);
  const { readMemoryBytes, writeMemoryBytes } = config.db;
  assert.deepEqual(
    [readMemoryBytes, writeMemoryBytes, readerProcessCount(config, 2)],
    Object.values(flags),
  );
  assert.match(memoryWarnings(config, 2).join('\n'), /^db.readMemoryBytes .*\ndb.readers .*$/);
  const tooLarge = configIn(t, 512 * mib, { 'node.memoryBytes': 2 ** 30 });
  assert.match(memoryWarnings(tooLarge, 2).join(), /exceeds the container's limit of 512 MiB/);
});

test('the API servers divide the memory for requests', (t) => {
  assert.equal(accountBytesOf(configIn(t, 1024 * mib), 16), 32 * mib);
});

test('the sizing table is true, and the Helm chart and the systemd unit agree with it', (t) => {
  const bytesOf = (text = ''): number =>
    Number.parseInt(text, 10) * (/G/.test(text) ? 2 ** 30 : mib);
  const rows = [...textOf('docs/guides/sizing.md').matchAll(/^\| (\d+ [MG]iB \|.*) \|$/gm)].map(
    ([, cells = '']) => cells.split(' | '),
  );
  for (const [budget, work, readers, account] of rows) {
    const config = configIn(t, 0, { 'node.memoryBytes': bytesOf(budget) });
    assert.deepEqual(
      [config.db.readMemoryBytes, config.db.writeMemoryBytes, readerProcessCount(config, 2)],
      [bytesOf(work), bytesOf(work), Number(readers)],
    );
    assert.equal(accountBytesOf(config, 2), bytesOf(account));
  }
  const budgetFor = (use: string) => bytesOf(rows.find((row) => row[4]?.includes(use))?.[0]);
  const manifest = textOf('config/helm/stockade/values.yaml');
  const limits = [
    /limits: \{ memory: (\w+)/.exec(manifest),
    /requests: .*memory: (\w+)/.exec(manifest),
    /^MemoryMax=(\w+)/m.exec(textOf('config/stockade.service')),
  ];
  assert.deepEqual(
    limits.map((match) => bytesOf(match?.[1] ?? assert.fail())),
    ['limit in the Helm chart', 'request in the Helm chart', 'systemd'].map(budgetFor),
  );
});
