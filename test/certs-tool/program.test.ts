// The commands of stockade-certs, end to end on real files.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { userNameFrom } from '#base/identity/names.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { issueHostile, namesOf, uriOf } from '#test/security/tls/hostile-certificates.ts';
import { pinOf } from '#test/security/tls/test-pki.ts';
import { certsProgram } from '#test/support/programs.ts';
import {
  cluster,
  createWorkspace,
  readText,
  runFailing,
  verifyProblems,
  workspaceWithNode,
} from './program-run.ts';

test('PERM-05 the executable separates stdout from stderr and creates private files', (context) => {
  createWorkspace(context);
  const run = (command: string) =>
    spawnSync(
      'sh',
      ['-c', `umask 000; exec "$0" "$1" ${command}`, process.execPath, certsProgram],
      {
        encoding: 'utf8',
      },
    );
  const created = run('ca new --json');
  assert.equal(created.status, 0, created.stderr);
  assert.match(JSON.parse(created.stdout).cluster, /^[0-9a-f]{32}$/);
  assert.equal(created.stderr, '');
  for (const name of readdirSync('authority')) {
    const mode = lstatSync(join('authority', name)).mode & 0o777;
    assert.equal(mode, name.endsWith('.crt') ? 0o644 : 0o600, name);
  }
  assert.equal(lstatSync('authority').mode & 0o777, 0o700);
  const refused = run('ca new');
  assert.equal(refused.status, 5);
  assert.equal(refused.stdout, '');
  assert.match(refused.stderr, /^stockade-certs: .+\n {2}.+\n$/);
  assert.equal(JSON.parse(run('ca new --json').stderr).error.code, 'already_exists');
  assert.match(run('--version').stdout, /^stockade-certs \d+\.\d+\.\d+\n$/);
});

test('a passphrase on standard input encrypts and decrypts the CA keys', (context) => {
  const workspace = createWorkspace(context);
  const run = (input: string, ...args: readonly string[]) =>
    spawnSync(process.execPath, [certsProgram, ...args, '--passphrase-file', '-'], { input })
      .status;
  const passphrase = 'six random words are enough\n';
  assert.equal(run(passphrase, 'ca', 'new'), 0);
  assert.ok(isSealedKey(readText('authority/peer-ca.g1.key')));
  const noPassphrase = runFailing(workspace, 'node', 'n1', '--host', 'n1.lan');
  assert.match(noPassphrase.message, /encrypted with a passphrase/);
  assert.equal(run(passphrase, 'node', 'n1', '--host', 'n1.lan'), 0);
  assert.equal(run('six other words are no use', 'node', 'n2', '--host', 'n2.lan'), 78);
  assert.ok(!existsSync('certs/n2/node.key'));
});

test('a passphrase file that others can read is refused', (context) => {
  const workspace = createWorkspace(context);
  writeFileSync('passphrase', 'six random words are enough\n', { mode: 0o644 });
  const { exit, code } = runFailing(workspace, 'ca', 'new', '--passphrase-file', 'passphrase');
  assert.deepEqual([exit, code], [78, 'file_permissions']);
  assert.ok(!existsSync('authority/authority.json'));
});

test('rotating a sealed CA requires the correct passphrase', (context) => {
  const workspace = createWorkspace(context);
  writeFileSync('passphrase', 'six random words are enough\n', { mode: 0o600 });
  workspace.run('ca', 'new', '--passphrase-file', 'passphrase');
  const rotate = (passphrase?: string) =>
    AuthorityDirectory.open('authority', passphrase).addGenerations(['peer']);
  assert.throws(() => rotate(), /encrypted with a passphrase/);
  assert.throws(() => rotate('six random words are enuogh'), /the passphrase is wrong/);
  assert.ok(!existsSync('authority/peer-ca.g2.key'));
  rotate('six random words are enough');
  assert.ok(isSealedKey(readText('authority/peer-ca.g2.key')));
});

test('T19 an authority directory accessible to other users is rejected', (context) => {
  const workspace = workspaceWithNode(context);
  chmodSync('authority', 0o750);
  const { exit, code } = runFailing(workspace, 'client', 'ada');
  assert.deepEqual([exit, code], [78, 'file_permissions']);
});

test('PERM-01 T19 a CA key readable by other users is rejected', (context) => {
  const workspace = workspaceWithNode(context);
  chmodSync('authority/client-ca.g1.key', 0o640);
  const { exit, code } = runFailing(workspace, 'client', 'ada');
  assert.deepEqual([exit, code], [78, 'file_permissions']);
  assert.ok(!existsSync('certs/ada/user.ada.crt'));
});

test('PERM-03 a symbolic link at the key path is rejected before signing', (context) => {
  const workspace = workspaceWithNode(context);
  mkdirSync('certs/ada', { mode: 0o700 });
  symlinkSync('/dev/null', 'certs/ada/user.ada.key');
  const before = readText('authority/issued.jsonl');
  assert.equal(runFailing(workspace, 'client', 'ada').code, 'already_exists');
  assert.equal(readText('authority/issued.jsonl'), before);
  assert.deepEqual(readdirSync('certs/ada'), ['user.ada.key']);
});

test('PERM-04 an output directory that others can write to, or that is a link, is refused', (context) => {
  const workspace = workspaceWithNode(context);
  symlinkSync('certs/n1', 'link');
  chmodSync('certs', 0o777);
  for (const out of ['link', 'certs']) {
    assert.equal(runFailing(workspace, 'client', 'ada', '--out', out).code, 'file_permissions');
  }
});

test('a link in the place of a temporary file does not redirect a renewal', (context) => {
  const workspace = workspaceWithNode(context);
  writeFileSync('target', 'theirs');
  symlinkSync('../../target', 'certs/n1/node.crt.new');
  workspace.json('renew', 'certs/n1');
  assert.equal(readText('target'), 'theirs');
  assert.ok(lstatSync('certs/n1/node.crt').isFile());
});

test('renewing keeps name, hosts and key of a node, and changes serial and dates', (context) => {
  const workspace = workspaceWithNode(context);
  const [before, key] = [readText('certs/n1/node.crt'), readText('certs/n1/node.key')];
  workspace.now = new Date('2030-01-01T00:00:00Z');
  workspace.json('renew', 'certs/n1');
  const after = readText('certs/n1/node.crt');
  assert.equal(readText('certs/n1/node.key'), key);
  assert.equal(pinOf(after), pinOf(before));
  const [old, renewed] = [before, after].map((pem) => new X509Certificate(pem));
  assert.ok(old !== undefined && renewed !== undefined);
  assert.equal(renewed.subjectAltName, old.subjectAltName);
  assert.equal(renewed.subject, old.subject);
  assert.notEqual(renewed.serialNumber, old.serialNumber);
  assert.ok(Date.parse(renewed.validTo) > workspace.now.getTime());
});

test('renewing gives users and servers a new key, unless told to reuse it', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('client', 'ada');
  const pin = () => pinOf(readText('certs/ada/user.ada.crt'));
  const first = pin();
  workspace.json('renew', 'certs/ada', '--reuse-key');
  assert.equal(pin(), first);
  workspace.json('renew', 'certs/ada');
  assert.notEqual(pin(), first);
  assert.equal(verifyProblems(workspace, 'certs/ada'), '');
  const { mode } = lstatSync('certs/ada/user.ada.key');
  assert.equal(mode & 0o777, 0o600);
});

test('if one certificate cannot be renewed, no file changes', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('https', '--host', 'n1.lan', '--out', 'certs/n1');
  workspace.json('revoke', 'node:n1');
  const names = readdirSync('certs/n1');
  const before = names.map((name) => readText(join('certs/n1', name)));
  const issued = readText('authority/issued.jsonl');
  const { exit, code } = runFailing(workspace, 'renew', 'certs/n1');
  assert.deepEqual([exit, code], [5, 'safety_check']);
  assert.deepEqual(readdirSync('certs/n1'), names);
  assert.deepEqual(
    names.map((name) => readText(join('certs/n1', name))),
    before,
  );
  assert.equal(readText('authority/issued.jsonl'), issued);
});

test('a certificate that cannot be written leaves the old key and certificate as they were', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('client', 'ada');
  workspace.run('client', 'bob');
  mkdirSync('certs/bob/user.bob.crt.new/x', { recursive: true });
  assert.equal(runFailing(workspace, 'renew', 'certs/ada', 'certs/bob').code, 'storage_failed');
  assert.equal(verifyProblems(workspace, 'certs/ada'), '');
  assert.equal(verifyProblems(workspace, 'certs/bob'), '');
  assert.ok(!existsSync('certs/bob/user.bob.key.new'));
  rmSync('certs/bob/user.bob.crt.new', { recursive: true });
  // A certificate listed twice is renewed once.
  assert.equal(workspace.run('renew', 'certs/bob', './certs/bob/user.bob.crt').exit, 0);
  assert.equal(verifyProblems(workspace, 'certs/bob'), '');
});

test('the pinned key of a node cannot be replaced', (context) => {
  const workspace = workspaceWithNode(context);
  const before = ['node.crt', 'node.key'].map((name) => readText(join('certs/n1', name)));
  const { exit, code, message } = runFailing(workspace, 'renew', 'certs/n1', '--new-key');
  assert.deepEqual([exit, code], [5, 'safety_check']);
  assert.match(message, /node:n1 is pinned by its cluster/);
  assert.deepEqual(
    ['node.crt', 'node.key'].map((name) => readText(join('certs/n1', name))),
    before,
  );
});

test('a new key is not generated if the old key file is absent', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('client', 'ada');
  const before = readText('certs/ada/user.ada.crt');
  rmSync('certs/ada/user.ada.key');
  assert.deepEqual(runFailing(workspace, 'renew', 'certs/ada').code, 'safety_check');
  assert.equal(readText('certs/ada/user.ada.crt'), before);
  workspace.json('renew', 'certs/ada', '--reuse-key');
  assert.notEqual(readText('certs/ada/user.ada.crt'), before);
});

test('T16 a forged certificate is not renewed', (context) => {
  const workspace = workspaceWithNode(context);
  const authority = { certificate: readText('authority/peer-ca.crt'), key: newPrivateKey() };
  const forged = issueHostile({ authority, names: namesOf(uriOf('n1')) }).certificate;
  writeFileSync('certs/n1/node.crt', forged);
  const { exit, code } = runFailing(workspace, 'renew', 'certs/n1');
  assert.deepEqual([exit, code], [78, 'certificate_invalid']);
  assert.equal(readText('certs/n1/node.crt'), forged);
});

test('a serial or file revokes one certificate, and a holder revokes all active ones', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('client', 'ada');
  copyFileSync('certs/ada/user.ada.crt', 'first.crt');
  workspace.run('renew', 'certs/ada');
  copyFileSync('certs/ada/user.ada.crt', 'second.crt');
  workspace.run('renew', 'certs/ada');
  const readSerial = (path: string) => new X509Certificate(readText(path)).serialNumber;
  const colonHex = readSerial('second.crt').match(/../g)?.join(':') ?? '';
  const revoke = (selector: string) => {
    workspace.json('revoke', selector);
    const lines = readText('authority/revoked.jsonl').trim().split('\n');
    return lines.map((line) => JSON.parse(line).serial.toUpperCase());
  };
  const [one, two] = [readSerial('first.crt'), readSerial('second.crt')];
  assert.deepEqual(revoke('first.crt'), [one]);
  assert.deepEqual(revoke(colonHex), [one, two]);
  assert.deepEqual(revoke('user:ada'), [one, two, readSerial('certs/ada/user.ada.crt')]);
  assert.equal(runFailing(workspace, 'revoke', 'first.crt').code, 'safety_check');
});

test('a key is certified again until all its certificates are revoked', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('client', 'ada');
  copyFileSync('certs/ada/user.ada.crt', 'first.crt');
  const { publicKey } = new X509Certificate(readText('first.crt'));
  const holder = { kind: 'user', name: userNameFrom('ada') } as const;
  const certify = () =>
    AuthorityDirectory.open('authority').issue(holder, publicKey, {
      hosts: [],
    });
  certify();
  workspace.run('revoke', 'first.crt');
  certify();
  workspace.run('revoke', 'user:ada');
  assert.throws(certify, { code: 'safety_check' });
});

test('the lock of a live process is respected and a stale lock is taken over', (context) => {
  workspaceWithNode(context);
  const lock = () => AuthorityDirectory.open('authority').withLock(() => undefined);
  writeFileSync('authority/lock', `${process.ppid}\n`);
  assert.throws(lock, { code: 'safety_check' });
  writeFileSync('authority/lock', `${spawnSync('true').pid}\n`);
  lock();
  assert.ok(!existsSync('authority/lock'));
});

test('a truncated inventory line or an unknown version is reported', (context) => {
  const workspace = workspaceWithNode(context);
  const good = readText('authority/issued.jsonl');
  for (const bad of ['{"version":1,"serial":"4', good.replace('"version":1', '"version":2')]) {
    writeFileSync('authority/issued.jsonl', good + bad);
    const { exit, message } = runFailing(workspace, 'list');
    assert.equal(exit, 78);
    assert.match(message, /issued\.jsonl: line 2 is not a valid record/);
  }
});

test('a closed output pipe is not an error', (context) => {
  workspaceWithNode(context);
  const command =
    '{ trap "" PIPE; while echo; do :; done 2>/dev/null; "$0" "$1" check certs; echo "$?" >&2; } | true';
  const { stderr } = spawnSync('sh', ['-c', command, process.execPath, certsProgram], {
    encoding: 'utf8',
  });
  assert.doesNotMatch(stderr, /EPIPE|Error/);
  assert.match(stderr, /^[01]\n$/m);
});

test('a state file of another version or shape is refused', (context) => {
  const workspace = workspaceWithNode(context);
  const good: Record<string, unknown> = JSON.parse(readText('authority/authority.json'));
  for (const bad of [
    { ...good, version: 2 },
    { ...good, cluster: 7 },
    { ...good, peer: { issuing: 2, trusted: [1], latest: 2 } },
    { ...good, peer: { issuing: 1, trusted: [], latest: 1 } },
    { ...good, client: 'yes' },
    [],
    undefined,
  ]) {
    writeFileSync('authority/authority.json', JSON.stringify(bad) ?? '');
    assert.equal(runFailing(workspace, 'list').exit, 78, JSON.stringify(bad));
  }
});

test('the two CAs of a cluster can be kept in separate directories', (context) => {
  const workspace = createWorkspace(context);
  workspace.json('ca', 'new', '--kind', 'peer', '--authority', 'peer', '--cluster', cluster);
  workspace.json('ca', 'new', '--kind', 'client', '--authority', 'client', '--cluster', cluster);
  const { exit, message } = runFailing(workspace, 'client', 'ada', '--authority', 'peer');
  assert.equal(exit, 78);
  assert.match(message, /contains no client CA/);
  workspace.json('client', 'ada', '--authority', 'client');
  workspace.json('ca', 'new', '--kind', 'client', '--authority', 'peer');
});
