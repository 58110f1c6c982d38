// The read-only commands: `verify`, `check` and `inspect`.
import assert from 'node:assert/strict';
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { test } from 'node:test';
import { needsOpenssl, openssl } from '#test/certs-tool/fixture.ts';
import {
  cluster,
  readText,
  runFailing,
  verifyProblems,
  workspaceWithNode,
} from '#test/certs-tool/program-run.ts';
import { authorityKeyUsage, oidServerAuth } from '#test/security/tls/der.ts';
import { issueHostile, uriOf, urisOf } from '#test/security/tls/hostile-certificates.ts';

test('verify reports problems with dates, chain, key and permissions', (context) => {
  const workspace = workspaceWithNode(context);
  assert.equal(verifyProblems(workspace, 'certs/n1'), '');

  const { now } = workspace;
  workspace.now = new Date('2026-05-31T00:00:00Z');
  assert.match(verifyProblems(workspace, 'certs/n1'), /is not valid before/);
  workspace.now = new Date('2032-01-01T00:00:00Z');
  assert.match(verifyProblems(workspace, 'certs/n1'), /expired on/);
  workspace.now = now;

  chmodSync('certs/n1/node.key', 0o644);
  assert.match(verifyProblems(workspace, 'certs/n1'), /other users can access it/);
  chmodSync('certs/n1/node.key', 0o600);
  chmodSync('certs/n1', 0o770);
  assert.match(verifyProblems(workspace, 'certs/n1'), /writable by other users/);
  chmodSync('certs/n1', 0o700);

  const key = readText('certs/n1/node.key');
  copyFileSync('authority/client-ca.g1.key', 'certs/n1/node.key');
  assert.match(verifyProblems(workspace, 'certs/n1'), /key does not belong/);
  writeFileSync('certs/n1/node.key', 'garbage');
  assert.match(verifyProblems(workspace, 'certs/n1'), /cannot be read/);
  rmSync('certs/n1/node.key');
  assert.match(verifyProblems(workspace, 'certs/n1'), /there is no .*node.key/);
  symlinkSync('../../authority/peer-ca.g1.key', 'certs/n1/node.key');
  assert.match(verifyProblems(workspace, 'certs/n1'), /it is a CA key/);
  rmSync('certs/n1/node.key');
  writeFileSync('certs/n1/node.key', key, { mode: 0o600 });

  copyFileSync('authority/peer-ca.g1.key', 'certs/n1/other.key');
  assert.match(verifyProblems(workspace, 'certs/n1'), /it is a CA key/);
  rmSync('certs/n1/other.key');
  copyFileSync('authority/client-ca.crt', 'certs/n1/peer-ca.crt');
  assert.match(verifyProblems(workspace, 'certs/n1'), /does not chain to a trusted CA/);
});

test('verify reports a certificate that nodes would refuse, though the CA signed it', (context) => {
  const workspace = workspaceWithNode(context);
  const read = (extension: string): string => readText(`authority/peer-ca.g1.${extension}`);
  const authority = { certificate: read('crt'), key: read('key') };
  for (const [changes, problem] of [
    [{ purposes: [oidServerAuth] }, /wrong_purpose/],
    [{ keyUsage: authorityKeyUsage() }, /wrong_key_usage/],
    [{ names: urisOf(uriOf('n1'), uriOf('n2')) }, /does not identify/],
    [{ rsaBits: 1024 }, /weak key/],
  ] as const) {
    const { certificate, key } = issueHostile({ authority, ...changes });
    writeFileSync('certs/n1/node.crt', certificate);
    writeFileSync('certs/n1/node.key', key);
    assert.match(verifyProblems(workspace, 'certs/n1'), problem);
  }
});

test('verify rejects a directory with only CAs and reports malformed certificates', (context) => {
  const workspace = workspaceWithNode(context);
  copyFileSync('authority/peer-ca.crt', 'certs/n1/node.crt');
  assert.equal(runFailing(workspace, 'verify', 'certs/n1').exit, 78);
  writeFileSync('certs/n1/node.crt', 'garbage');
  assert.match(verifyProblems(workspace, 'certs/n1'), /cannot be read/);
});

test('verify uses only the files that a node would read', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('https', '--host', 'n1.lan', '--out', 'certs/n1');
  assert.equal(verifyProblems(workspace, 'certs/n1'), '');
  renameSync('certs/n1/peer-ca.crt', 'certs/n1/foo.crt');
  assert.match(verifyProblems(workspace, 'certs/n1'), /there is no .*peer-ca.crt/);
  copyFileSync('certs/n1/client-ca.crt', 'certs/n1/peer-ca.crt');
  assert.match(verifyProblems(workspace, 'certs/n1'), /does not chain to a trusted CA/);
  rmSync('certs/n1/peer-ca.crt');
  renameSync('certs/n1/foo.crt', 'certs/n1/peer-ca.crt');
  for (const extension of ['crt', 'key'])
    copyFileSync(`certs/n1/https.${extension}`, `certs/n1/node.${extension}`);
  assert.match(verifyProblems(workspace, 'certs/n1'), /must hold a node certificate/);
});

test('check follows symbolic links to directories', (context) => {
  const workspace = workspaceWithNode(context);
  mkdirSync('m');
  symlinkSync('../certs/n1', 'm/n1');
  for (const directory of ['m', 'm/n1']) {
    const { exit, out } = workspace.run('check', directory, '--warn', '1d');
    assert.equal(exit, 0);
    assert.match(out.join('\n'), /m\/n1\/node\.crt/);
  }
  symlinkSync('.', 'm/self');
  assert.equal(workspace.run('check', 'm', '--warn', '1d').exit, 0);
});

test('check searches directories and reports expiring and expired certificates', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.run('client', 'ada');
  const states = (...args: readonly string[]) => {
    const { exit, out } = workspace.run('check', ...args, '--json');
    const rows: { path: string; state: string }[] = JSON.parse(out.join('\n'));
    return { exit, states: Object.fromEntries(rows.map(({ path, state }) => [path, state])) };
  };
  assert.equal(states('--warn', '29d').exit, 0);
  assert.deepEqual(states('--warn', '30d'), {
    exit: 1,
    states: {
      'certs/ada/client-ca.crt': 'ok',
      'certs/ada/user.ada.crt': 'soon',
      'certs/n1/node.crt': 'ok',
      'certs/n1/peer-ca.crt': 'ok',
    },
  });
  workspace.now = new Date('2026-07-01T12:00:00Z');
  assert.equal(states('certs/ada', '--warn', '1h').states['certs/ada/user.ada.crt'], 'expired');
});

test('inspect, csr and sign reject arbitrary files without crashing', (context) => {
  const workspace = workspaceWithNode(context);
  const labels = ['CERTIFICATE', 'CERTIFICATE REQUEST', 'PRIVATE KEY', 'OTHER'];
  const contents = [
    '',
    'MAA=',
    'MIID',
    readText('certs/n1/node.crt').split('\n').slice(1, 4).join(''),
  ];
  for (const label of labels) {
    for (const content of contents) {
      writeFileSync('x', `-----BEGIN ${label}-----\n${content}\n-----END ${label}-----\n`, {
        mode: 0o600,
      });
      const readable = label === 'OTHER';
      assert.equal(workspace.run('inspect', 'x').exit, readable ? 0 : 78, `${label} ${content}`);
      assert.equal(workspace.run('sign', 'x', '--as', 'user:ada').exit, 78);
      assert.equal(workspace.run('csr', 'user:ada', '--cluster', cluster, '--key', 'x').exit, 78);
    }
  }
});

test('control characters in untrusted text are escaped', needsOpenssl, (context) => {
  const workspace = workspaceWithNode(context);
  const created = openssl(
    ...['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'],
    ...['-keyout', 'k', '-subj', '/CN=a\u001b[31mb', '-days', '1', '-out', 'evil.crt'],
  );
  assert.equal(created.status, 0, created.text);
  const { out } = workspace.run('inspect', 'evil.crt');
  assert.ok(out.includes('  subject      a\\1B[31mb'), out.join('\n'));
});
