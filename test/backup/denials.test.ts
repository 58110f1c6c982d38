// The copy of the deny list in a store: what it holds, and which one a new cluster takes.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { DenialWriter, readDenials } from '#backup/lineage/denials.ts';
import { writeObject } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { recordNameOf } from '#backup/store/lineage.ts';
import { formatBackupName } from '#backup/store/object-names.ts';
import { systemFiles } from '#base/io/file-system.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { flipByte } from './support.ts';

const [a, b, c] = ['ffffffff', 'bbbbbbbb', '11111111'];
const entry = { name: '', serial: '', issuer: '', deniedMs: 1000, reason: 'lost' };
const user = { ...entry, name: 'user:app' };
const certificate = { ...entry, serial: 'AB', issuer: '01' };

const setUp = async (t: TestContext) => {
  const path = temporaryDirectory(t);
  const store = openDirectoryStore(path, systemFiles);
  /** Only the names of these objects matter. */
  const addCluster = async (cluster: string, from?: string): Promise<void> => {
    const backup = formatBackupName({ createdMs: 0, cluster, timeline: 1, index: 1 });
    const predecessor = from === undefined ? undefined : { cluster: from, timeline: 1, index: 1 };
    for (const name of [backup, `${backup}.json`, recordNameOf(cluster, predecessor)])
      await writeObject(store, name, Buffer.from('\n'));
  };
  await addCluster(a);
  return {
    addCluster,
    newLeader: (cluster = a, { timeline = 1, recipient = '' } = {}) => {
      const writer = new DenialWriter(store, recipient === '' ? undefined : [recipient]);
      return async (index: number, ...denied: readonly DeniedRecord[]) =>
        writer.update((await readCatalog(store)).markers, { cluster, timeline }, { index, denied });
    },
    read: (cluster = a, identities: readonly string[] = []) =>
      readDenials(store, cluster, identities),
    lists: () =>
      readdirSync(path)
        .filter((name) => name.includes('-denials-'))
        .map((name) => join(path, name)),
  };
};

test('the store follows denials and lifts, but has no names of nodes', async (t) => {
  const { newLeader, read, lists } = await setUp(t);
  assert.equal(await read(), undefined);
  const update = newLeader();
  await update(9, user, { ...entry, name: 'n3' }, certificate);
  assert.deepEqual(await read(), [user, certificate]);
  await update(10);
  await update(11);
  assert.deepEqual(await read(), []);
  assert.match(lists().join(), /^[^,]*-1-10$/);
  rmSync(lists().join());
  await update(12);
  // Neither a deposed leader counts, nor a timeline that was discarded.
  await newLeader()(9, user);
  await newLeader(a, { timeline: 2 })(20, user);
  assert.deepEqual(await read(), []);
});

test('the newest list counts, also for the backup of a predecessor', async (t) => {
  const { addCluster, newLeader, read } = await setUp(t);
  await newLeader()(9, user);
  await addCluster(b, a);
  assert.deepEqual(await read(b), [user]);
  await newLeader(b)(2, certificate);
  await addCluster(c);
  assert.equal(await read(c), undefined);
  const later = { ...user, deniedMs: 2000 };
  await newLeader(c)(2, later);
  assert.deepEqual(await read(a), [certificate]);
  // A fork.
  await addCluster(c, a);
  await newLeader(b)(3, user, certificate);
  assert.deepEqual(await read(a), [later, certificate]);
});

test('the list is encrypted like a backup, and damage is not taken for an empty list', async (t) => {
  const { newLeader, read, lists } = await setUp(t);
  await newLeader()(9, user);
  flipByte(lists().join());
  await assert.rejects(read(), { code: 'backup_invalid', message: /deny list .* cannot be read/ });
  const identity = await generateX25519Identity();
  await newLeader(a, { recipient: await identityToRecipient(identity) })(9, user);
  assert.match(readFileSync(lists().join(), 'latin1'), /^age-encryption/);
  await assert.rejects(read(), { code: 'backup_invalid', message: /encrypted/ });
  assert.deepEqual(await read(a, [identity]), [user]);
});
