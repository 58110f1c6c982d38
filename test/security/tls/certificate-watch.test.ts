// Certificate reloading in a running node.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { withKey } from '#cluster/membership/membership-records.ts';
import { OwnKey } from '#cluster/peers/own-key.ts';
import { watchPeerCertificates } from '#cluster/peers/peer-certificates.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import { formerKeyPins } from '#security/tls/key-history.ts';
import { MaterialWatch, reloadableMaterial } from '#security/tls/reloadable-material.ts';
import { createAuthority, issueNode, pinOf } from '#test/security/tls/test-pki.ts';

/** A log that keeps level and text. */
const createRecordingLog = () => {
  const lines: string[] = [];
  const recordAt =
    (level: string) =>
    (_fields: unknown, text?: string): void => {
      lines.push(`${level} ${text ?? ''}`);
    };
  return {
    lines,
    log: { info: recordAt('info'), warn: recordAt('warn'), error: recordAt('error') },
  };
};

test('TLS-26 valid files are reloaded, and invalid ones are ignored and logged once', () => {
  const { lines, log } = createRecordingLog();
  const file = { content: 'first', fault: '' };
  const material = reloadableMaterial(() => {
    if (file.fault !== '') throw new CodedError('certificate_invalid', file.fault);
    return { certificate: file.content };
  });
  const reloads: string[] = [];
  const watch = new MaterialWatch({
    material,
    what: 'peer',
    log,
    onReloaded: (before, now) => reloads.push(`${before.certificate} to ${now.certificate}`),
  });
  watch.poll();
  assert.deepEqual([lines, reloads], [[], []]);
  file.fault = 'the key does not belong to it';
  watch.poll();
  watch.poll();
  assert.deepEqual(lines.splice(0), [
    'error certificate files cannot be used; keeping the previous certificates',
  ]);
  assert.deepEqual(material.current(), { certificate: 'first' });
  file.fault = '';
  file.content = 'second';
  watch.poll();
  watch.poll();
  assert.deepEqual(lines, ['info reloaded the changed certificate files']);
  assert.deepEqual(reloads, ['first to second']);
});

test('TLS-26 a running node signs a new key with the old one, and registers it', (context) => {
  const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
  const authority = createAuthority({ kind: 'peer', cluster });
  const request = { authority, cluster, name: nodeNameFrom('n1'), hosts: ['127.0.0.1'] };
  const [first, other] = [issueNode(request), issueNode(request)];
  const renewed = issueNode({ ...request, key: first.key });
  const materialOf = ({ certificate, key }: { certificate: string; key: string }) => ({
    certificate,
    key,
    ca: authority.certificate,
  });
  let files = materialOf(first);
  const directory = mkdtempSync(join(tmpdir(), 'stockade-key-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const [oldPin, newPin] = [pinOf(first.certificate), pinOf(other.certificate)];
  const member = { name: 'n1', keyPin: oldPin, storeId: '', peerAddress: '', apiUrl: '' };
  const initial: ClusterRecord = { ...noClusterRecord, members: [member] };
  let record = initial;
  const { log } = createRecordingLog();
  const material = reloadableMaterial(() => files);
  const watch = watchPeerCertificates({
    material,
    log,
    keyPinOnRecord: () => record.members[0]?.keyPin,
    ownKey: new OwnKey('n1', directory, files, systemEffects),
    registerKey: ({ keyPin, history }) => {
      const signers = formerKeyPins(Buffer.from(history, 'base64'), 'n1', keyPin);
      record = withKey(record, 'n1', keyPin, signers);
      return Promise.resolve();
    },
    onReloaded: () => undefined,
  });
  const outdated = readFileSync(join(directory, 'key-history.json'));
  const kindWith = (next: typeof files) => {
    files = next;
    return watch.reload().kind;
  };
  assert.equal(kindWith(materialOf(renewed)), 'reloaded');
  assert.equal(record, initial);
  assert.equal(kindWith(materialOf(other)), 'reloaded');
  assert.equal(record, initial, 'the key is registered at the next poll');
  watch.reload();
  assert.equal(record.members[0]?.keyPin, newPin);
  const { history } = new OwnKey('n1', directory, files, systemEffects);
  assert.deepEqual(formerKeyPins(history, 'n1', newPin), [oldPin]);

  // The key is replaced while the node is stopped. An outdated copy of the disk cannot do that.
  const third = issueNode(request);
  const signersOfThird = (data: string) => {
    const restarted = new OwnKey('n1', data, materialOf(third), systemEffects);
    return formerKeyPins(restarted.history, 'n1', pinOf(third.certificate));
  };
  assert.deepEqual(signersOfThird(directory).slice(1), [newPin, oldPin]);
  assert.deepEqual(signersOfThird(directory).slice(1), [newPin, oldPin]);
  const path = join(directory, 'key-history.json');
  writeFileSync(path, outdated);
  assert.deepEqual(signersOfThird(directory).slice(1), [oldPin]);
  writeFileSync(path, '{');
  assert.throws(() => signersOfThird(directory), { code: 'data_directory_foreign' });

  for (const signer of [oldPin, newPin]) {
    assert.throws(() => withKey(initial, 'n1', newPin, [signer]), /not signed/);
  }
  const withKeyInUse = { ...initial, members: [member, { ...member, name: 'n2', keyPin: newPin }] };
  assert.throws(() => withKey(withKeyInUse, 'n1', newPin, [newPin, oldPin]), /another node/);
});
