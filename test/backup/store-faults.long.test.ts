// A leader notices each fault of its store without an operator, and repairs what a backup can.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { S3Store } from '#backup/store/s3-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { eventually } from '#test/harness/wait.ts';
import { minuteMs, startLeader } from './leader.ts';
import { restoreFrom } from './support.ts';

const denied = { status: 403, code: 'AccessDenied' };

test('without a drill, the leader notices', async (t) => {
  const leader = await startLeader(t, { 'backup.auto.drillInterval': 'off' });
  const { server, database, alarms, status, until, untilHealthy, untilRaised, insert } = leader;
  const settings = readStoreSettings(database.storeFile, systemFiles);
  assert.ok(settings.kind === 's3');
  const store = new S3Store(settings, t.signal);
  t.after(() => store.close());
  const backups = () => [...server.objects.keys()].filter((name) => name.endsWith('.sqlite.gz'));
  const assertRepaired = async (): Promise<void> => {
    await untilHealthy();
    const { content } = await restoreFrom(t, { store, identities: [] }, {});
    assert.equal(content, database.contentHash());
  };
  await untilHealthy();
  assert.equal(status().backups.drill, null);

  await t.test('with one listing, one manifest and one byte a minute', async () => {
    const before = server.seen.length;
    leader.pass(minuteMs);
    await eventually('the store is inspected', async () => server.seen.length >= before + 3);
    const requests = server.seen.slice(before, before + 2).map((one) => `${one.method} ${one.url}`);
    assert.match(requests.join('\n'), /^GET \S+list-type\S+\nGET \S+\.json\S*$/);
    assert.equal(server.seen[before + 2]?.range, 'bytes=0-0');
  });

  await t.test('a deleted backup', async () => {
    await insert();
    server.objects.delete(backups().at(-1) ?? '');
    await untilRaised(/^backup_damaged: the backup \S+ is missing.*A new backup/);
    await assertRepaired();
  });

  await t.test('a missing segment', async () => {
    await insert();
    const middle = await insert();
    await insert();
    server.objects.delete(middle);
    const lost = database.index - 1;
    await untilRaised(new RegExp(`^backup_damaged: entries ${lost} to ${lost} .*A new backup`));
    await assertRepaired();
    const ends = status().archive.ranges.map((range) => range.last_index);
    assert.deepEqual(ends, [lost - 1, lost + 1]);
    assert.equal(status().backups.damage.length, 2);
  });

  await t.test('an older backup, whose alarm lasts until it is put back', async () => {
    const [name = ''] = backups();
    const [count, content = assert.fail()] = [backups().length, server.objects.get(name)];
    server.objects.delete(name);
    await untilRaised(/^backup_damaged: .* is missing.*can still be restored/);
    assert.equal(status().archive.ranges.length, 1);
    server.objects.set(name, content);
    await untilHealthy();
    assert.equal(backups().length, count);
  });

  await t.test('the loss of the last segment, which it stores again', async () => {
    const name = await insert();
    server.objects.delete(name);
    await until('the segment is back', () => server.objects.has(name));
    await assertRepaired();
  });

  await t.test('an empty store', async () => {
    server.objects.clear();
    await untilRaised(/^backup_damaged: .* is missing/);
    await assertRepaired();
  });

  await t.test('revoked credentials, and new ones in the store file', async () => {
    server.fault = () => ({ status: 403, code: 'InvalidAccessKeyId' });
    await untilRaised(/^store_failed: .*InvalidAccessKeyId.*Check "accessKeyId"/);
    assert.deepEqual(status().archive.ranges, []);
    server.fault = () => undefined;
    leader.setStoreFile({ accessKeyId: 'OTHER' });
    await untilRaised(/^archive_failed: .*InvalidAccessKeyId/);
    leader.setStoreFile();
    await untilHealthy();
  });

  await t.test('a store that refuses downloads', async () => {
    server.fault = ({ method, url }) =>
      method === 'GET' && !url.includes('list-type') ? denied : undefined;
    await untilRaised(/^store_failed: .*AccessDenied/);
    server.fault = () => undefined;
    await untilHealthy();
  });

  await t.test('a store that refuses to delete merged segments', async () => {
    const part = await insert();
    server.fault = ({ method }) => (method === 'DELETE' ? denied : undefined);
    for (let row = 0; row < 5; row++)
      database.write([['INSERT INTO t VALUES(?)', 'x'.repeat(1e6)]]);
    await untilRaised(/^store_failed: merged segments are not deleted: .*AccessDenied/);
    server.fault = () => undefined;
    await untilHealthy();
    assert.deepEqual([server.objects.has(part), alarms.active], [false, []]);
  });
});

test('an object that can never be read is reported, and backups go on', async (t) => {
  const leader = await startLeader(t, { 'backup.auto.drillInterval': 'off' });
  const { server, database, status, untilHealthy, untilRaised, insert } = leader;
  const newest = (end: string) => [...server.objects.keys()].findLast((name) => name.endsWith(end));
  const withheld = new Map<string, string>();
  server.fault = ({ method, url }) => {
    const code = withheld.get(/stockade-[^?]+/.exec(url)?.[0] ?? '');
    return method === 'GET' && code !== undefined ? { status: 403, code } : undefined;
  };
  await untilHealthy();

  for (const [end, code] of [
    ['.json', 'InvalidObjectState'],
    ['.sqlite.gz', 'InvalidObjectState'],
    ['.json', 'AccessDenied'],
  ] as const) {
    await t.test(`${code} for the newest ${end}`, async () => {
      await insert();
      withheld.set(newest(end) ?? assert.fail(), code);
      await untilRaised(new RegExp(`^backup_damaged: .*cannot be read.*${code}.*A new backup`));
      await untilHealthy();
      assert.deepEqual(
        status().archive.ranges.map((range) => range.first_index),
        [database.index],
      );
    });
  }

  await t.test('a segment that is listed in cold storage', async () => {
    const name = await insert();
    await insert();
    withheld.set(name, 'InvalidObjectState');
    server.cold.add(name);
    await untilRaised(/^backup_damaged: stockade-log.*cold storage.*A new backup/);
    await untilHealthy();
    assert.equal(status().archive.ranges.length, 2, 'no range includes the segment');
  });
});

test('with intervalMax, a few writes cause neither a backup nor another restore', async (t) => {
  const { database, status, until, insert } = await startLeader(t, {
    'backup.auto.interval': '1s',
    'backup.auto.intervalMax': '1h',
    'backup.auto.drillInterval': '1s',
  });
  const lastDrill = () => status().backups.drill?.last_success ?? undefined;
  await until('a drill succeeds', () => lastDrill() !== undefined);
  const restoredAt = lastDrill()?.at;
  database.advanceClock(1000);
  await insert();
  await until('a backup is deferred', () => status().backups.runs.deferred > 0);
  await until('another drill succeeds', () => lastDrill()?.at !== restoredAt);
  assert.deepEqual([lastDrill()?.checked, lastDrill()?.restored_at], ['restore', restoredAt]);
  assert.equal(status().backups.runs.stored, 1);
});

test('with drills, the leader notices', async (t) => {
  const leader = await startLeader(t, { 'backup.auto.drillInterval': '1s' });
  const { server, status, until, untilHealthy, untilRaised, insert } = leader;
  await until(
    'a drill succeeds',
    () => status().backups.drill?.last_success?.checked === 'restore',
  );

  await t.test('a flipped byte', async () => {
    const name = await insert();
    const content = server.objects.get(name) ?? assert.fail();
    content.writeUInt8(content.readUInt8(20) ^ 1, 20);
    await untilRaised(new RegExp(`^drill_failed: .*altered.*${name}`));
    await untilHealthy();
    assert.match(status().backups.damage.join(), /altered/);
    assert.equal(status().archive.ranges.length, 2, 'no range includes the segment');
  });

  await t.test('that an idle cluster could not upload', async () => {
    server.fault = ({ method }) => (method === 'PUT' ? denied : undefined);
    await untilRaised(/^drill_failed: .*AccessDenied/);
    server.fault = () => undefined;
    await untilHealthy();
  });
});

test('the leader notices that expired objects cannot be deleted', async (t) => {
  const settings = { 'backup.auto.drillInterval': 'off' };
  const { server, untilRaised, untilHealthy } = await startLeader(t, settings);
  const abandoned = 'stockade-20200101T000000.000Z-01234567-1-1.sqlite.gz';
  server.objects.set(abandoned, Buffer.of(1));
  server.fault = ({ method }) => (method === 'DELETE' ? denied : undefined);
  await untilRaised(/^backup_failed: expired objects are not deleted: .*AccessDenied/);
  server.fault = () => undefined;
  await untilHealthy();
  assert.equal(server.objects.has(abandoned), false);
});

test('retention that meets a corrupt backup raises the alarm, and another is taken', async (t) => {
  const { server, database, until, untilHealthy, untilRaised, insert } = await startLeader(t, {
    'backup.auto.drillInterval': 'off',
    'backup.auto.interval': '1s',
    'backup.auto.keepFor': '1s',
  });
  const manifests = () => [...server.objects.keys()].filter((name) => name.endsWith('.json'));
  await untilHealthy();
  database.advanceClock(1);
  await insert();
  await until('there is a second backup', () => manifests().length === 2);
  const [first = '', second = ''] = manifests();
  const content = server.objects.get(second.slice(0, -'.json'.length)) ?? assert.fail();
  content.writeUInt8(content.readUInt8(100) ^ 1, 100);
  // Nothing expires while cluster time stands still.
  database.advanceClock(60 * minuteMs);
  await untilRaised(/^backup_damaged: the backup is corrupt.*A new backup/);
  // A slow third backup replaces the others at once, so only the requests show the order.
  await until('the first backup has expired', () => !manifests().includes(first));
  const third = manifests().find((name) => name !== second) ?? assert.fail('no third backup');
  const positionOf = (method: string, name: string): number =>
    server.seen.findIndex((one) => one.method === method && one.url.includes(name));
  const storedAt = positionOf('PUT', third);
  assert.ok(storedAt >= 0 && storedAt < positionOf('DELETE', first));
});
