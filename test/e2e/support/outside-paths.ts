// A cluster that depends on many paths outside its data directories.
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '#test/harness/wait.ts';
import type { FaultyCluster } from './faulty-cluster.ts';

/** Runs the nodes with a store and with audit logs elsewhere, and waits for the first backup. */
export const startWithOutsidePaths = async (
  { cluster, nodes }: FaultyCluster,
  settings: Readonly<Record<string, string>> = {},
) => {
  const store = join(cluster.directory, 'mounted-store');
  const storeFile = join(cluster.directory, 'store.json');
  const audit = join(cluster.directory, 'audit');
  for (const directory of [store, audit]) mkdirSync(directory, { mode: 0o700 });
  // Following a link must be left to the children too.
  symlinkSync(store, `${store}-link`);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: `${store}-link` }), {
    mode: 0o600,
  });
  const settingsOf = (at: number) => ({
    'backup.auto.store': storeFile,
    'backup.auto.interval': '6h',
    'audit.file': join(audit, `${at}.log`),
    ...settings,
  });
  for (const node of nodes)
    node.start(...Object.entries(settingsOf(node.at)).map(([key, text]) => `--${key}=${text}`));
  for (const node of nodes) await node.waitForReady();
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  await eventually('the store has a backup', async () =>
    readdirSync(store).some((name) => name.endsWith('.gz.json')),
  );
  return { store, storeFile, audit, settingsOf };
};
