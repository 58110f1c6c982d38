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
import { type Ended, eventually, stockade } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';
import { certsProgram } from '#test/programs.ts';

let cluster: FormedCluster;
let id = '';

before(async () => {
  cluster = await FormedCluster.prepare();
  const args = ['init', '--name', 'n1', '--advertise', '127.0.0.1', ...cluster.options(0)];
  const made = await stockade(args);
  assert.equal(made.code, 0, made.stderr);
  const run = cluster.start(['run', '--config', join(cluster.data(0), 'node.yaml')]);
  await run.waitForOutput(/"msg":"serving"/);
  const state = readFileSync(join(cluster.data(0), 'data', 'identity.json'), 'utf8');
  id = (JSON.parse(state) as { cluster: string }).cluster;
});
after(() => cluster.remove());

const prepare = (at: number, name: string, clusterId = id): Promise<Ended> =>
  stockade([
    'join',
    '--prepare',
    name,
    '--cluster',
    clusterId,
    '--advertise',
    '127.0.0.1',
    ...cluster.options(at),
  ]);

const request = (at: number, name: string): string => join(cluster.data(at), `${name}.request`);

/** Runs against the first node. */
const admit = (file: string, out: string, ...more: readonly string[]): Promise<Ended> =>
  stockade(['admit', '--request', file, '--out', out, '--data', cluster.data(0), ...more]);

const joinWith = (at: number, file: string) =>
  cluster.start(['join', '--certificate', file, '--data', cluster.data(at)]);

const carried = (name: string): string => join(cluster.directory, name);

const wordsIn = ({ stderr }: Ended): string =>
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
  const file = request(1, 'n2');
  assert.equal(prepared.stdout, `${file}\n`);
  assert.doesNotMatch(readFileSync(file, 'utf8'), /PRIVATE/);
  const out = carried('n2.admission');
  const admitted = await admit(file, out);
  assert.equal(admitted.code, 0, admitted.stderr);
  assert.notEqual(wordsIn(prepared), '');
  assert.equal(wordsIn(admitted), wordsIn(prepared), 'both sides show the same fingerprint');
  assert.match(admitted.stderr, /compare it with the one on its screen/);
  assert.equal(statSync(out).mode & 0o777, 0o600);
  assert.doesNotMatch(readFileSync(out, 'utf8'), /PRIVATE/);
  await joinWith(1, out).waitForOutput(/^n2 is a member: n1 \(voter\), n2 \(\w+\)/m);
  await cluster.execute(0, 'CREATE TABLE t (a)', "INSERT INTO t VALUES ('of n1')");
  assert.match(await cluster.query(1, 'SELECT a FROM t'), /"of n1"/);
});

test('certificates issued on an offline machine are accepted', async () => {
  assert.equal((await prepare(2, 'n3')).code, 0);
  const signed = carried('signed');
  const authority = join(cluster.data(0), 'authority');
  for (const [csr, holder] of [
    ['peer.csr', 'node:n3'],
    ['https.csr', 'https:127.0.0.1'],
  ] as const) {
    await promisify(execFile)(process.execPath, [
      certsProgram,
      'sign',
      join(cluster.data(2), 'certs', csr),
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
  const out = carried('n3.admission');
  const nowhere = ['--certificates', signed, '--authority', carried('no-such-directory')];
  const admitted = await admit(request(2, 'n3'), out, ...nowhere);
  assert.equal(admitted.code, 0, admitted.stderr);
  await joinWith(2, out).waitForOutput(/^n3 is a member/m);
  await eventually('all three nodes are voters', async () => {
    const { nodes } = (await cluster.status(0)).store;
    return nodes.length === 3 && nodes.every(({ suffrage }) => suffrage === 'voter');
  });
  const keys = [1, 2].flatMap((at) => readdirSync(join(cluster.data(at), 'certs')));
  assert.ok(keys.includes('peer.key') && keys.includes('https.key'));
});

/** Asserts the exit code and the error message. */
const assertRefused = ({ code, stderr }: Ended, status: number, prints: RegExp): void => {
  assert.match(stderr, prints);
  assert.equal(code, status, stderr);
};

test('ID-04 a modified or forged request is refused and adds no member', async () => {
  assert.equal((await prepare(3, 'n4')).code, 0);
  const file = request(3, 'n4');
  const out = carried('never');
  const altered = (fields: Readonly<Record<string, string>>): Promise<Ended> =>
    admit(copyWithFields(file, carried('altered'), fields), out);
  const second = JSON.parse(readFileSync(request(1, 'n2'), 'utf8')) as { storeId: string };
  const otherName = await altered({ name: 'n5' });
  assertRefused(otherName, 78, /the request of n5 is refused \(other_name\)/);
  assertRefused(await altered({ cluster: 'f'.repeat(32) }), 78, /the request of n4 is refused/);
  assert.equal((await prepare(5, 'n5', 'f'.repeat(32))).code, 0);
  assertRefused(
    await admit(request(5, 'n5'), out),
    78,
    /for cluster f{32}, but this node belongs to/,
  );
  assertRefused(
    await altered({ peerRequest: 'x' }),
    78,
    /the request of n4 is refused \(malformed\)/,
  );
  assertRefused(await altered({ peerAddress: 'nowhere' }), 1, /"nowhere" is not a valid address/);
  assertRefused(
    await altered({ storeId: second.storeId }),
    3,
    /the disk or the key of n4 is another/,
  );
  assertRefused(await altered({ more: '' }), 78, /unknown fields/);
  assertRefused(await altered({ version: '2' }), 78, /unsupported version/);
  const notOurs = ['--certificates', carried('signed')];
  assertRefused(
    await admit(file, out, ...notOurs),
    78,
    /the certificate is for another key than the one/,
  );
  const { nodes } = (await cluster.status(0)).store;
  assert.deepEqual(nodes.map(({ id: name }) => name).sort(), ['n1', 'n2', 'n3']);
  assert.throws(() => statSync(out), { code: 'ENOENT' });
});

test('ID-04 a modified admission file, or one for another node, is refused before anything is written', async () => {
  const out = carried('n4.admission');
  const result = await admit(request(3, 'n4'), out);
  assert.equal(result.code, 0, result.stderr);
  const joinFour = (file: string): Promise<Ended> =>
    stockade(['join', '--certificate', file, '--data', cluster.data(3), '--no-start']);
  const text = JSON.parse(readFileSync(out, 'utf8')) as Record<string, string>;
  const altered = (fields: Readonly<Record<string, string>>): Promise<Ended> =>
    joinFour(copyWithFields(out, carried('altered'), fields));
  const ofTwo = JSON.parse(readFileSync(carried('n2.admission'), 'utf8')) as typeof text;
  assertRefused(await joinFour(carried('n2.admission')), 78, /is for node n2, not for n4/);
  assertRefused(await altered({ cluster: 'f'.repeat(32) }), 78, /is for cluster f{32}, not for/);
  const { peerCertificate = '', clientCa = '', clusterRecord = '' } = ofTwo;
  assertRefused(
    await altered({ peerCertificate }),
    78,
    /the key does not belong to the peer certificate/,
  );
  assertRefused(await altered({ peerCa: clientCa }), 78, /certificate/);
  assertRefused(await altered({ clusterRecord }), 78, /a cluster that has not admitted this node/);
  chmodSync(out, 0o644);
  assertRefused(await joinFour(out), 78, /n4\.admission has mode 0644: other users can access it/);
  const link = carried('link.admission');
  symlinkSync(out, link);
  assertRefused(await joinFour(link), 78, /link\.admission has mode 0644/);
  chmodSync(out, 0o600);
  const notThat = copyWithFields(request(3, 'n4'), carried('altered'), {});
  assertRefused(await joinFour(notThat), 78, /it is another kind of file/);
  assert.throws(() => statSync(join(cluster.data(3), 'node.yaml')), { code: 'ENOENT' });
  const again = await admit(request(3, 'n4'), carried('n4.again'));
  assert.equal(again.code, 0, 'a repeated request succeeds');
  assert.equal((await joinFour(carried('n4.again'))).code, 0);
  assertRefused(await joinFour(out), 78, /no pending join request in/);
});

test('ID-05 the name of a member cannot be given to another node', async () => {
  assert.equal((await prepare(4, 'n2')).code, 0);
  const taken = await admit(request(4, 'n2'), carried('never'));
  assertRefused(taken, 5, /n2 is a member already/);
});

test('the output defaults to NAME.admission and overwrites only an admission for the same node', async () => {
  const here = carried('here');
  mkdirSync(here);
  const admitHere = (): Promise<Ended> =>
    stockade(['admit', '--request', request(3, 'n4'), '--data', cluster.data(0)], here);
  const own = join(here, 'n4.admission');
  for (const time of ['the first time', 'again']) {
    const admitted = await admitHere();
    assert.equal(admitted.code, 0, `${time}: ${admitted.stderr}`);
    assert.equal(admitted.stdout, `${own}\n`);
    assert.equal(statSync(own).mode & 0o777, 0o600);
  }
  assert.deepEqual(readdirSync(here), ['n4.admission']);
  for (const other of ['of the operator', readFileSync(carried('n2.admission'), 'utf8')]) {
    writeFileSync(own, other);
    assertRefused(await admitHere(), 5, /n4\.admission already exists/);
    assert.equal(readFileSync(own, 'utf8'), other);
  }
});

test('every form of admission is refused during a CA rotation', async () => {
  const authority = carried('rotating');
  cpSync(join(cluster.data(0), 'authority'), authority, { recursive: true });
  chmodSync(authority, 0o700);
  const rotate = (...more: readonly string[]) =>
    promisify(execFile)(process.execPath, [
      certsProgram,
      'rotate',
      '--kind',
      'peer',
      '--authority',
      authority,
      ...more,
    ]);
  const where = ['--data', cluster.data(0), '--authority', authority];
  const prints =
    /the peer CA is being rotated: nodes cannot be admitted\n.*stockade-certs rotate --kind peer --status/;
  for (const stage of ['trust-both', 'reissue']) {
    await rotate(...(stage === 'reissue' ? ['--force'] : []));
    assert.match((await rotate('--status')).stdout, new RegExp(stage));
    const byToken = await stockade(['admit', 'n5', ...where]);
    assertRefused(byToken, 78, prints);
    assert.equal(byToken.stdout, '');
    assertRefused(await stockade(['admit', '--request', request(3, 'n4'), ...where]), 78, prints);
  }
  const signed = carried('signed');
  copyFileSync(join(authority, 'peer-ca.crt'), join(signed, 'peer-ca.crt'));
  const elsewhere = ['--certificates', signed, '--out', carried('never')];
  assertRefused(
    await stockade(['admit', '--request', request(2, 'n3'), ...where, ...elsewhere]),
    78,
    prints,
  );
});

test('admit reports a directory without a node', async () => {
  const nowhere = carried('nowhere');
  for (const what of [['n5'], ['--request', request(3, 'n4')]]) {
    assertRefused(
      await stockade(['admit', ...what, '--data', nowhere]),
      78,
      /there is no directory .*nowhere/,
    );
  }
});
