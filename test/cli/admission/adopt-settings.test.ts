// What a new voter makes of the settings of the voter that admits it.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { adoptSettings } from '#cli/admission/adopt-settings.ts';
import { parseConfig } from '#config/config.ts';
import { offeredSettings } from '#server/voters/offered-settings.ts';
import { configWith, minimalYaml } from '#test/config/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';

const offerOf = (flags: Readonly<Record<string, string>>): string =>
  JSON.stringify(offeredSettings(configWith(flags), systemFiles));

/** Writes the files, and reads the configuration as the new node would. */
const adopt = (t: TestContext, offer: string | undefined) => {
  const directory = temporaryDirectory(t);
  const { config: text, files, notes } = adoptSettings(minimalYaml, offer);
  for (const [name, content] of files)
    writeFileSync(join(directory, name), content, { mode: 0o600 });
  const file = { path: join(directory, 'node.yaml'), text };
  return {
    config: parseConfig({ flags: new Map(), environment: {}, file }),
    notes: notes.join('\n'),
  };
};

test("the cluster's settings arrive with their values, and the node's do not", (t) => {
  const shared = {
    'cluster.replicaWrites': 'false',
    'cluster.reap.voter': '24h',
    'db.quotaBytes': '1000000',
    'http.limits.bodyBytes': '2048',
    'cdc.serviceId': '007',
    'cdc.tableFilter': "^(a|b'): #\ninsecure: x$",
  };
  const { config, notes } = adopt(
    t,
    offerOf({ ...shared, 'db.readers': '2', 'ca.directory': 'a' }),
  );
  assert.deepEqual(config.givenTexts, configWith(shared).givenTexts);
  assert.doesNotMatch(notes, /NOT/);
});

test('secrets, weakened security and restores are named, and are not sent', (t) => {
  const directory = temporaryDirectory(t);
  const ca = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  writeFileSync(join(directory, 'ca.pem'), `${ca}canary key\n`);
  const recipients = [`age1${'q'.repeat(58)}`];
  const store = {
    type: 's3',
    endpoint: 'https://s3.example/#canary',
    bucket: 'backups',
    prefix: 'production',
    ca: 'ca.pem',
    recipients,
    identityFile: 'canary.key',
    accessKeyId: 'canary',
    secretAccessKey: 'canary',
    sessionToken: 'canary',
  };
  const path = join(directory, 'store.json');
  writeFileSync(path, JSON.stringify(store), { mode: 0o600 });
  const withheld = {
    'cdc.endpoint': 'https://canary.example/canary?token=canary',
    'cdc.bearerFile': 'canary',
    'backup.auto.rebuild': 'true',
    'compat.plaintextPasswords': 'true',
    'insecure.anonymous': 'query',
  };
  const backups = { 'backup.auto.store': path, 'backup.auto.interval': '6h' };
  const offer = offerOf({ ...withheld, ...backups, 'cdc.enabled': 'true' });
  assert.doesNotMatch(offer, /canary/);
  const { config, notes } = adopt(t, offer);
  for (const key of Object.keys(withheld)) assert.equal(config.givenTexts[key], undefined);
  assert.ok(notes.includes(`NOT copied to node.yaml: ${Object.keys(withheld).join(', ')}.`), notes);
  assert.match(notes, /backups.json: identityFile, accessKeyId, secretAccessKey, sessionToken\./);
  const { identityFile: _, ...original } = readStoreSettings(path, systemFiles);
  const copy = readStoreSettings(config.backup.auto.store ?? '', systemFiles);
  assert.deepEqual(copy, { ...original, ca, credentials: undefined });
});

test('a joining node takes no unsafe or unknown setting, whatever it is sent', (t) => {
  const copied = [
    { key: 'node.confinement', text: 'insecure-off' },
    { key: 'restore.auto.file', text: 'old.sqlite' },
    { key: 'consistency.future', text: '1' },
  ];
  const { config, notes } = adopt(t, JSON.stringify({ copied, missing: [] }));
  assert.deepEqual(config.givenTexts, configWith().givenTexts);
  assert.match(notes, /^NOT copied.*node.confinement, restore.auto.file, consistency.future/);
});

test('an unreadable store file and a voter that sends no settings give a valid configuration, and a note', (t) => {
  const offer = offerOf({ 'backup.auto.store': 'missing.json', 'backup.auto.interval': '6h' });
  assert.match(adopt(t, offer).notes, /^NOT copied.*backup.auto.store, backup.auto.interval/);
  assert.match(adopt(t, undefined).notes, /^NOT copied: the settings of the cluster/);
});
