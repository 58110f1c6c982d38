// Offline admission: a request file and an admission file replace the token and the connection.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { type CommandResult, stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runFirst } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { certsProgram } from '#test/support/programs.ts';

let cluster: Cluster;
let id = '';

before(async () => {
  cluster = await prepareEmptyCluster();
  await runFirst(cluster);
  const state = readFileSync(cluster.node(0).pathOf('data', 'identity.json'), 'utf8');
  id = (JSON.parse(state) as { cluster: string }).cluster;
});
after(() => cluster.remove());

const prepare = (at: number, name: string, clusterId = id): Promise<CommandResult> =>
  stockade([
    'join',
    '--prepare',
    name,
    '--cluster',
    clusterId,
    '--advertise',
    '127.0.0.1',
    '--data',
    cluster.node(at).directory,
    ...cluster.node(at).portOptions,
  ]);

const requestPath = (at: number, name: string): string =>
  cluster.node(at).pathOf(`${name}.request`);

/** Runs against the first node. */
const admit = (
  file: string,
  out: string,
  ...extraArgs: readonly string[]
): Promise<CommandResult> =>
  stockade([
    'admit',
    '--request',
    file,
    '--out',
    out,
    '--data',
    cluster.node(0).directory,
    ...extraArgs,
  ]);

const joinWith = (at: number, file: string) =>
  cluster.command(['join', '--certificate', file, '--data', cluster.node(at).directory]);

const scratchPath = (name: string): string => join(cluster.directory, name);

const fingerprintIn = ({ stderr }: CommandResult): string =>
  /key fingerprint[^:]*: ((?:\w{5} ?){6})/.exec(stderr)?.[1]?.trim() ?? '';

/** A copy of a file with some of its fields changed. */
const copyWithFields = (
  path: string,
  to: string,
  fields: Readonly<Record<string, string>>,
): string => {
  const text = JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), ...fields });
  writeFileSync(to, text, { mode: 0o600 });
  return to;
};

test('a node joins with a request file and an admission file, neither of which contains a key', async () => {
  const prepared = await prepare(1, 'n2');
  assert.equal(prepared.code, 0, prepared.stderr);
  const file = requestPath(1, 'n2');
  assert.equal(prepared.stdout, `${file}\n`);
  assert.doesNotMatch(readFileSync(file, 'utf8'), /PRIVATE/);
  const out = scratchPath('n2.admission');
  const admitted = await admit(file, out);
  assert.equal(admitted.code, 0, admitted.stderr);
  assert.notEqual(fingerprintIn(prepared), '');
  assert.equal(
    fingerprintIn(admitted),
    fingerprintIn(prepared),
    'both sides show the same fingerprint',
  );
  assert.match(admitted.stderr, /compare it with the one on its screen/);
  assert.equal(statSync(out).mode & 0o777, 0o600);
  assert.doesNotMatch(readFileSync(out, 'utf8'), /PRIVATE/);
  await joinWith(1, out).waitForOutput(/^n2 is a member: n1 \(voter\), n2 \(\w+\)/m);
  await cluster.execute(0, ['CREATE TABLE t (a)', "INSERT INTO t VALUES ('of n1')"]);
  assert.match((await cluster.tryQuery(1, 'SELECT a FROM t', 'linearizable')).text, /"of n1"/);
});

test('certificates issued on an offline machine are accepted', async () => {
  assert.equal((await prepare(2, 'n3')).code, 0);
  const signed = scratchPath('signed');
  const authority = cluster.node(0).pathOf('authority');
  for (const [csr, holder] of [
    ['peer.csr', 'node:n3'],
    ['https.csr', 'https:127.0.0.1'],
  ] as const) {
    await promisify(execFile)(process.execPath, [
      certsProgram,
      'sign',
      cluster.node(2).pathOf('certs', csr),
      '--as',
      holder,
      '--host',
      '127.0.0.1',
      '--out',
      signed,
      '--authority',
      authority,
    ]);
  }
  const out = scratchPath('n3.admission');
  const nowhere = ['--certificates', signed, '--authority', scratchPath('no-such-directory')];
  const admitted = await admit(requestPath(2, 'n3'), out, ...nowhere);
  assert.equal(admitted.code, 0, admitted.stderr);
  await joinWith(2, out).waitForOutput(/^n3 is a member/m);
  await eventually('all three nodes are voters', async () => {
    const { nodes } = (await cluster.status(0)).store;
    return nodes.length === 3 && nodes.every(({ suffrage }) => suffrage === 'voter');
  });
  const keys = [1, 2].flatMap((at) => readdirSync(cluster.node(at).pathOf('certs')));
  assert.ok(keys.includes('peer.key') && keys.includes('https.key'));
});

/** Asserts the exit code and the error message. */
const assertRefused = (
  { code, stderr }: CommandResult,
  status: number,
  expectedError: RegExp,
): void => {
  assert.match(stderr, expectedError);
  assert.equal(code, status, stderr);
};

test('ID-04 a modified or forged request is refused and adds no member', async () => {
  assert.equal((await prepare(3, 'n4')).code, 0);
  const file = requestPath(3, 'n4');
  const out = scratchPath('never');
  const tryAltered = (fields: Readonly<Record<string, string>>): Promise<CommandResult> =>
    admit(copyWithFields(file, scratchPath('altered'), fields), out);
  const second = JSON.parse(readFileSync(requestPath(1, 'n2'), 'utf8')) as { storeId: string };
  const otherName = await tryAltered({ name: 'n5' });
  assertRefused(
    otherName,
    78,
    /the request is refused: it requests the identity of another holder/,
  );
  assertRefused(await tryAltered({ cluster: 'f'.repeat(32) }), 78, /the request is refused/);
  assert.equal((await prepare(5, 'n5', 'f'.repeat(32))).code, 0);
  assertRefused(
    await admit(requestPath(5, 'n5'), out),
    78,
    /for cluster f{32}, but this node belongs to/,
  );
  assertRefused(
    await tryAltered({ peerRequest: 'x' }),
    78,
    /the request is refused: expected exactly one PEM/,
  );
  assertRefused(
    await tryAltered({ peerAddress: 'nowhere' }),
    1,
    /"nowhere" is not a valid address/,
  );
  assertRefused(
    await tryAltered({ storeId: second.storeId }),
    3,
    /the disk or the key of n4 is another/,
  );
  assertRefused(await tryAltered({ more: '' }), 78, /unknown key "more"/);
  assertRefused(await tryAltered({ version: '2' }), 78, /"version" must be 1/);
  const foreignCertificates = ['--certificates', scratchPath('signed')];
  assertRefused(
    await admit(file, out, ...foreignCertificates),
    78,
    /the certificate is for another key than the one/,
  );
  const { nodes } = (await cluster.status(0)).store;
  assert.deepEqual(nodes.map(({ id: name }) => name).sort(), ['n1', 'n2', 'n3']);
  assert.throws(() => statSync(out), { code: 'ENOENT' });
});

test('ID-04 a modified admission file, or one for another node, is refused before anything is written', async () => {
  const out = scratchPath('n4.admission');
  const result = await admit(requestPath(3, 'n4'), out);
  assert.equal(result.code, 0, result.stderr);
  const joinN4 = (file: string): Promise<CommandResult> =>
    stockade(['join', '--certificate', file, '--data', cluster.node(3).directory, '--no-start']);
  const text = JSON.parse(readFileSync(out, 'utf8')) as Record<string, string>;
  const tryAltered = (fields: Readonly<Record<string, string>>): Promise<CommandResult> =>
    joinN4(copyWithFields(out, scratchPath('altered'), fields));
  const n2Admission = JSON.parse(readFileSync(scratchPath('n2.admission'), 'utf8')) as typeof text;
  assertRefused(await joinN4(scratchPath('n2.admission')), 78, /is for node n2, not for n4/);
  assertRefused(await tryAltered({ cluster: 'f'.repeat(32) }), 78, /is for cluster f{32}, not for/);
  const { peerCertificate = '', clientCa = '', clusterRecord = '' } = n2Admission;
  assertRefused(
    await tryAltered({ peerCertificate }),
    78,
    /the key does not belong to the peer certificate/,
  );
  assertRefused(await tryAltered({ peerCa: clientCa }), 78, /certificate/);
  assertRefused(
    await tryAltered({ clusterRecord }),
    78,
    /a cluster that has not admitted this node/,
  );
  chmodSync(out, 0o644);
  assertRefused(await joinN4(out), 78, /n4\.admission has mode 0644: other users can access it/);
  const link = scratchPath('link.admission');
  symlinkSync(out, link);
  assertRefused(await joinN4(link), 78, /link\.admission has mode 0644/);
  chmodSync(out, 0o600);
  const requestFile = copyWithFields(requestPath(3, 'n4'), scratchPath('altered'), {});
  assertRefused(await joinN4(requestFile), 78, /"stockade" must be admission/);
  assert.throws(() => statSync(cluster.node(3).config), { code: 'ENOENT' });
  const again = await admit(requestPath(3, 'n4'), scratchPath('n4.again'));
  assert.equal(again.code, 0, 'a repeated request succeeds');
  assert.equal((await joinN4(scratchPath('n4.again'))).code, 0);
  assertRefused(await joinN4(out), 78, /no pending join request in/);
});

test('ID-05 the name of a member cannot be given to another node', async () => {
  assert.equal((await prepare(4, 'n2')).code, 0);
  const duplicate = await admit(requestPath(4, 'n2'), scratchPath('never'));
  assertRefused(duplicate, 5, /n2 is already a member/);
});

test('the output defaults to NAME.admission and overwrites only an admission for the same node', async () => {
  const cwd = scratchPath('here');
  mkdirSync(cwd);
  const admitHere = (): Promise<CommandResult> =>
    stockade(
      ['admit', '--request', requestPath(3, 'n4'), '--data', cluster.node(0).directory],
      cwd,
    );
  const defaultOutput = join(cwd, 'n4.admission');
  for (const time of ['the first time', 'again']) {
    const admitted = await admitHere();
    assert.equal(admitted.code, 0, `${time}: ${admitted.stderr}`);
    assert.equal(admitted.stdout, `${defaultOutput}\n`);
    assert.equal(statSync(defaultOutput).mode & 0o777, 0o600);
  }
  assert.deepEqual(readdirSync(cwd), ['n4.admission']);
  for (const other of ['of the operator', readFileSync(scratchPath('n2.admission'), 'utf8')]) {
    writeFileSync(defaultOutput, other);
    assertRefused(await admitHere(), 5, /n4\.admission already exists/);
    assert.equal(readFileSync(defaultOutput, 'utf8'), other);
  }
});

test('every form of admission is refused during a CA rotation', async () => {
  const authority = scratchPath('rotating');
  cpSync(cluster.node(0).pathOf('authority'), authority, { recursive: true });
  chmodSync(authority, 0o700);
  AuthorityDirectory.open(authority).addGenerations(['peer']);
  const locationArgs = ['--data', cluster.node(0).directory, '--authority', authority];
  const expectedError =
    /the peer CA is being rotated: nodes cannot be admitted\n.*stockade rotate-ca/;
  const byToken = await stockade(['admit', 'n5', ...locationArgs]);
  assertRefused(byToken, 78, expectedError);
  assert.equal(byToken.stdout, '');
  assertRefused(
    await stockade(['admit', '--request', requestPath(3, 'n4'), ...locationArgs]),
    78,
    expectedError,
  );
  const signed = scratchPath('signed');
  copyFileSync(join(authority, 'peer-ca.crt'), join(signed, 'peer-ca.crt'));
  const elsewhere = ['--certificates', signed, '--out', scratchPath('never')];
  assertRefused(
    await stockade(['admit', '--request', requestPath(2, 'n3'), ...locationArgs, ...elsewhere]),
    78,
    expectedError,
  );
});

test('admit reports a directory without a node', async () => {
  const nowhere = scratchPath('nowhere');
  for (const subjectArgs of [['n5'], ['--request', requestPath(3, 'n4')]]) {
    assertRefused(
      await stockade(['admit', ...subjectArgs, '--data', nowhere]),
      78,
      /there is no directory .*nowhere/,
    );
  }
});
