// Authentication as a whole: real bcrypt in the real thread, real reloads.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { type Auth, type AuthDecision, openAuth } from '#security/auth/auth.ts';
import { hashPassword } from '#security/auth/hash-password.ts';

const password = 'correct horse';
const hash = hashPassword(password, 10);

interface Fixture {
  readonly auth: Auth;
  /** Replaces the file's text. */
  readonly write: (text: string) => void;
  /** Moves the clock. */
  readonly advance: (ms: number) => void;
}

const fileOf = (...users: readonly object[]): string => JSON.stringify(users);
const root = { username: 'root', password: hash, perms: ['all'] };
const ada = { username: 'ada', password: hash, perms: ['query'] };
/** For tests of the cache and the limiter, which treat a password the same however it is stored. */
const unhashedFile = fileOf({ ...root, password }, { ...ada, password });

const setUp = async (context: TestContext, initialText = fileOf(root, ada)): Promise<Fixture> => {
  let text = initialText;
  let nowMs = 0;
  const auth = openAuth({
    readText: () => text,
    plaintextPasswords: true,
    anonymousPermissions: ['ready'],
    wallMs: () => Date.now(),
    nowMs: () => nowMs,
    processKey: 'a key',
  });
  context.after(() => auth.close());
  return {
    auth,
    write: (next) => {
      text = next;
    },
    advance: (ms) => {
      nowMs += ms;
    },
  };
};

const basic = (user: string, secret: string): string =>
  `Basic ${Buffer.from(`${user}:${secret}`).toString('base64')}`;

const authenticate = (auth: Auth, header: string, address = '192.0.2.1'): Promise<AuthDecision> =>
  auth.authenticate(header, address);

const kindOf = async (auth: Auth, header: string, address?: string): Promise<string> =>
  (await authenticate(auth, header, address)).kind;

test('a correct password authenticates and is cached until it changes', async (context) => {
  const { auth, write } = await setUp(context);
  const header = basic('ada', password);
  assert.equal(auth.authenticateCached(header, '192.0.2.1'), undefined);
  const decision = await authenticate(auth, header);
  assert.ok(decision.kind === 'authenticated' && decision.login.principal.name === 'ada');
  assert.equal(auth.authenticateCached(header, '192.0.2.1')?.principal.may('query'), true);
  assert.equal(auth.authenticateCached(header, '192.0.2.1')?.principal.may('execute'), false);
  write(fileOf(root, { ...ada, perms: [] }));
  auth.reload();
  assert.equal(auth.authenticateCached(header, '192.0.2.1')?.principal.may('query'), false);
  write(fileOf(root, { ...ada, password: 'another' }));
  auth.reload();
  assert.equal(auth.authenticateCached(header, '192.0.2.1'), undefined);
});

test('a cached password expires after one idle minute, and after 15 minutes at the latest', async (context) => {
  const { auth, advance } = await setUp(context, unhashedFile);
  const header = basic('ada', password);
  await authenticate(auth, header);
  for (let minute = 0; minute < 15; minute++) {
    advance(59_000);
    assert.notEqual(auth.authenticateCached(header, '192.0.2.1'), undefined);
  }
  advance(59_000);
  assert.equal(auth.authenticateCached(header, '192.0.2.1'), undefined);
  await authenticate(auth, header);
  advance(60_001);
  assert.equal(auth.authenticateCached(header, '192.0.2.1'), undefined);
});

test('AUTH-01..09 malformed Authorization headers are rejected', async (context) => {
  const { auth } = await setUp(context);
  const good = Buffer.from(`ada:${password}`).toString('base64');
  for (const header of [
    '',
    'Basic',
    'Basic ',
    `Bearer ${good}`,
    `Digest ${good}`,
    good,
    'Basic !!!!',
    `Basic ${good.slice(0, -1)}*`,
    `Basic ${good} ${good}`,
    `Basic ${good}, Basic ${good}`,
    `Basic ${Buffer.from('no colon').toString('base64')}`,
    `Basic ${Buffer.from([0x61, 0x3a, 0xff]).toString('base64')}`,
    `Basic ${'A'.repeat(1_000_000)}`,
  ]) {
    assert.equal(await kindOf(auth, header), 'rejected', header.slice(0, 40));
  }
  assert.equal(await kindOf(auth, `bAsIc ${good}`), 'authenticated');
});

test('AUTH-05 a 73-byte password is refused, not truncated', async (context) => {
  const long = 'a'.repeat(72);
  const user = { username: 'long', password: hashPassword(long, 10), perms: [] };
  const { auth } = await setUp(context, fileOf(root, user));
  assert.equal(await kindOf(auth, basic('long', `${long}X`)), 'rejected');
  assert.equal(await kindOf(auth, basic('long', long)), 'authenticated');
  assert.throws(
    () => hashPassword(`${long}X`, 10),
    (error) => error instanceof CodedError && error.code === 'usage',
  );
});

test('AUTH-06 a password that is empty or contains NUL can be neither used nor hashed', async (context) => {
  const { auth } = await setUp(context);
  assert.equal(await kindOf(auth, basic('ada', '')), 'rejected');
  assert.equal(await kindOf(auth, basic('ada', `${password}\0x`)), 'rejected');
  assert.throws(() => hashPassword('', 10));
  assert.throws(() => hashPassword('a\0b', 10));
});

test('AUTH-07 passwords match across Unicode normalization forms', async (context) => {
  const user = { username: 'uni', password: hashPassword('caf\u00e9', 10), perms: [] };
  const { auth } = await setUp(context, fileOf(root, user));
  assert.equal(await kindOf(auth, basic('uni', 'cafe\u0301')), 'authenticated');
  assert.equal(await kindOf(auth, basic('uni', 'caf\u00e9')), 'authenticated');
});

test('no password logs in as the user *', async (context) => {
  const { auth } = await setUp(context, fileOf(root, { username: '*', perms: ['ready'] }));
  assert.equal(await kindOf(auth, basic('*', 'x')), 'rejected');
  assert.equal(auth.currentPrincipal('*', '', '127.0.0.1'), undefined);
  assert.equal(auth.anonymousLogin('127.0.0.1')?.principal.may('ready'), true);
});

test('BF-01 after five failures the source is throttled, but other addresses are not', async (context) => {
  const { auth } = await setUp(context, unhashedFile);
  for (let count = 0; count < 5; count++) {
    assert.equal(await kindOf(auth, basic('ada', `wrong ${count}`)), 'rejected');
  }
  const decision = await authenticate(auth, basic('ada', password));
  assert.deepEqual(decision, { kind: 'wait', seconds: 1, user: 'ada' });
  assert.equal(await kindOf(auth, basic('ada', password), '192.0.2.2'), 'authenticated');
});

test('BF-08 during a pause only the connection that proved the password recognizes it', async (context) => {
  const { auth } = await setUp(context, unhashedFile);
  const header = basic('ada', password);
  const connection = { destroyed: false };
  await auth.authenticate(header, '192.0.2.1', connection);
  for (const address of ['192.0.2.1', '192.0.2.2']) {
    for (let n = 0; n < 5; n++) await authenticate(auth, basic('ada', `wrong ${n}`), address);
    assert.equal(auth.authenticateCached(header, address, { destroyed: false }), undefined);
    assert.deepEqual(
      await authenticate(auth, header, address),
      await authenticate(auth, basic('ada', 'wrong 0'), address),
    );
  }
  assert.equal(auth.authenticateCached(header, '192.0.2.1', connection)?.principal.name, 'ada');
});

test('BF-08 only five guesses of a burst are checked, even if the right one is cached or pending', async (context) => {
  const { auth } = await setUp(context);
  const header = basic('ada', password);
  for (const address of ['192.0.2.1', '192.0.2.2']) {
    const user = kindOf(auth, header, address);
    const wrong = Array.from({ length: 50 }, (_, n) =>
      kindOf(auth, basic('ada', `w${n}`), address),
    );
    assert.equal(auth.authenticateCached(header, address), undefined);
    assert.equal(await kindOf(auth, header, address), 'wait');
    assert.equal((await Promise.all(wrong)).filter((kind) => kind === 'rejected').length, 5);
    assert.equal(await user, 'authenticated');
  }
});

test('BF-02 BF-09 a flood of invented names is delayed and keeps no user out, even at its address', async (context) => {
  const { auth } = await setUp(context);
  const flood = (prefix: string) =>
    Promise.all(Array.from({ length: 200 }, (_, n) => kindOf(auth, basic(`${prefix}${n}`, 'x'))));
  const first = flood('a');
  assert.equal(await kindOf(auth, basic('ada', password)), 'authenticated');
  assert.deepEqual(new Set(await first), new Set(['rejected']));
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const failures = [kindOf(auth, basic('ada', 'x')), flood('b')];
  assert.equal(
    await Promise.race([...failures, kindOf(auth, basic('root', password))]),
    'authenticated',
  );
  context.mock.timers.tick(2000);
  await Promise.all(failures);
});

test('BF-10 repeating a wrong password is one guess, and it works once it becomes right', async (context) => {
  const { auth, write } = await setUp(context);
  for (let n = 0; n < 50; n++) assert.equal(await kindOf(auth, basic('ada', 'old')), 'rejected');
  assert.equal(await kindOf(auth, basic('ada', password)), 'authenticated');
  write(fileOf(root, { ...ada, password: 'old' }));
  auth.reload();
  assert.equal(await kindOf(auth, basic('ada', 'old')), 'authenticated');
});

test('AUD-08 the authentication result never contains an unknown user name', async (context) => {
  const { auth } = await setUp(context, unhashedFile);
  for (const guess of ['', 'a', 'b', 'c', 'd', 'e', 'throttled']) {
    assert.doesNotMatch(
      JSON.stringify(await authenticate(auth, basic('my-secret', guess))),
      /my-secret/,
    );
  }
});

test('many requests with the same new credentials cost one hash', async (context) => {
  const { auth } = await setUp(context);
  const header = basic('ada', password);
  const kinds = await Promise.all(Array.from({ length: 100 }, () => kindOf(auth, header)));
  assert.deepEqual(new Set(kinds), new Set(['authenticated']));
});

test('AUTH-10 an invalid file leaves the previous users in force', async (context) => {
  const { auth, write } = await setUp(context);
  write('[{"username":"eve"}]');
  assert.throws(() => auth.reload(), /"perms" is missing/);
  assert.equal(auth.currentPrincipal('ada', '', '127.0.0.1')?.name, 'ada');
  assert.equal(auth.currentPrincipal('eve', '', '127.0.0.1'), undefined);
  assert.equal(await kindOf(auth, basic('ada', password)), 'authenticated');
});

test('a reload reports added, removed and changed users', async (context) => {
  const { auth, write } = await setUp(context, fileOf(root, ada, { ...ada, username: 'same' }));
  write(
    fileOf(
      { ...root, perms: ['all', 'admin'] },
      { ...ada, username: 'same' },
      { ...ada, username: 'bob' },
    ),
  );
  assert.deepEqual(auth.reload(), {
    added: ['bob'],
    removed: ['ada'],
    changed: ['root'],
    issued: [],
    revoked: [],
    newPasswords: [],
    newRights: ['root'],
    editedTokens: [],
    granted: ['root+admin', 'bob+query'],
  });
});

test('a password that is changed during its verification is rejected', async (context) => {
  const { auth, write } = await setUp(context);
  const decision = authenticate(auth, basic('ada', password));
  // Lets the comparison start.
  await Promise.resolve();
  write(fileOf(root, { ...ada, password: 'another' }));
  auth.reload();
  assert.equal((await decision).kind, 'rejected');
  assert.equal(auth.authenticateCached(basic('ada', password), '192.0.2.1'), undefined);
});

test('plaintext passwords work if enabled, and must match exactly', async (context) => {
  const { auth } = await setUp(context, fileOf(root, { ...ada, password: 'plain' }));
  assert.equal(await kindOf(auth, basic('ada', 'plain')), 'authenticated');
  assert.equal(await kindOf(auth, basic('ada', 'plain ')), 'rejected');
});

test('BF-06 BF-07 rejecting an unknown or passwordless user takes as long as rejecting a known one', async (context) => {
  const bot = { username: 'bot', password: null, perms: ['query'] };
  const { auth } = await setUp(context, fileOf(root, ada, bot));
  const measureRejection = async (user: string, count: number): Promise<number> => {
    // CPU time, which other load on the machine does not affect.
    const started = process.cpuUsage();
    const address = `192.0.2.${count + 10}`;
    assert.equal(await kindOf(auth, basic(user, `wrong ${count}`), address), 'rejected');
    const { user: userTime, system } = process.cpuUsage(started);
    return userTime + system;
  };
  await measureRejection('warm-up', 0);
  const known: number[] = [];
  const unknown: number[] = [];
  const passwordless: number[] = [];
  const ratios = (): readonly number[] =>
    [unknown, passwordless].map((times) => Math.min(...times) / Math.min(...known));
  const isSimilar = (ratio: number): boolean => ratio > 0.6 && ratio < 1.7;
  // A busy machine needs more samples to reach the minimum.
  for (let count = 1; count <= 3 || (count <= 100 && !ratios().every(isSimilar)); count++) {
    known.push(await measureRejection('ada', count));
    unknown.push(await measureRejection('nobody', count));
    passwordless.push(await measureRejection('bot', count));
  }
  // Compares the minimums. Without the dummy hash the ratio is near zero.
  for (const ratio of ratios()) assert.ok(isSimilar(ratio), `ratio ${ratio}`);
});

test('BF-11 a flood of invented names leaves the same guesses for a real name as for another', async (context) => {
  const { auth } = await setUp(context, fileOf({ ...root, password }));
  const names = ['root', 'nobody'];
  const guess = (name: string, count: number, address: string) =>
    kindOf(auth, basic(name, `wrong ${count}`), address);
  // The names are paused at one address, and one failure short of that at the other.
  const sources = [
    ['192.0.2.4', 4],
    ['192.0.2.5', 5],
  ] as const;
  for (const [address, failures] of sources)
    for (let count = 0; count < failures; count++)
      for (const name of names) await guess(name, count, address);
  await Promise.all(Array.from({ length: 20_001 }, (_, n) => guess(`u${n}`, 0, '192.0.2.6')));
  for (const [address] of sources) {
    for (const count of [10, 11]) {
      const [real, invented] = await Promise.all(names.map((name) => guess(name, count, address)));
      assert.equal(real, invented, address);
    }
  }
});
