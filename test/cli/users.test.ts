// The `stockade user` commands on real auth files.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { chmodSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock, type TestContext, test } from 'node:test';
import { Command } from '@commander-js/extra-typings';
import { compareSync } from 'bcryptjs';
import { exitCodeOf } from '#base/command-line/exit-code.ts';
import { throwUsageErrors } from '#base/command-line/program.ts';
import { CodedError } from '#base/errors.ts';
import { commands } from '#cli/commands.ts';
import { parseAuthFile } from '#security/auth/auth-file.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { timeoutMs } from '#test/harness/wait.ts';

const program = new Command('stockade');
for (const command of commands) program.addCommand(command);
throwUsageErrors(program);
const dispatch = (args: readonly string[]) => program.parseAsync(args, { from: 'user' });

const goodPassword = 'a password long enough';
const root = { username: 'root', password: hashPassword(goodPassword, 10), perms: ['all'] };

interface RawUser {
  readonly username: string;
  readonly password: string;
  readonly perms: readonly string[];
}

interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a command in this process, which is much faster than spawning one. */
const run = async (args: readonly string[]): Promise<CommandResult> => {
  const output = { stdout: '', stderr: '' };
  const mocks = (['stdout', 'stderr'] as const).map((stream) =>
    mock.method(process[stream], 'write', (text: string | Uint8Array) => {
      output[stream] += String(text);
      return true;
    }),
  );
  try {
    await dispatch(args);
    return { code: 0, ...output };
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return {
      code: exitCodeOf(error.code),
      ...output,
      stderr: `${error.message} ${error.details.hint}`,
    };
  } finally {
    for (const { mock: mocked } of mocks) mocked.restore();
  }
};

const setUp = (context: TestContext, users: readonly object[] = [root]) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-users-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const file = join(directory, 'auth.json');
  writeFileSync(file, JSON.stringify(users), { mode: 0o600 });
  const secret = join(directory, 'secret');
  /** `--password-file SECRET` refers to a file that contains `secret`. */
  const user = (args: string, password = ''): Promise<CommandResult> => {
    writeFileSync(secret, password, { mode: 0o600 });
    const resolvedArgs = args
      .split(' ')
      .map((argument) => (argument === 'SECRET' ? secret : argument));
    return run(['user', ...resolvedArgs, '--file', file]);
  };
  const text = (): string => readFileSync(file, 'utf8');
  const userOf = (name: string): RawUser =>
    (JSON.parse(text()) as RawUser[]).find(({ username }) => username === name) ??
    assert.fail(`no ${name} in ${text()}`);
  return { directory, file, user, text, userOf };
};

/** Runs a command in a separate process. */
const runProcess = (args: readonly string[], input = ''): CommandResult => {
  const options = { input, encoding: 'utf8', timeout: timeoutMs } as const;
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    [stockadeProgram, ...args],
    options,
  );
  return { code: status ?? -1, stdout, stderr };
};

const defaultRules = { plaintextPasswords: false, anonymousPermissions: ['ready'] as const };

test('user add hashes the password from standard input and keeps the file private', async (context) => {
  const { file, user, text, userOf } = setUp(context);
  const added = await user(
    'add app --perms query,execute --password-file SECRET',
    `${goodPassword}\n`,
  );
  assert.equal(added.code, 0, added.stderr);
  const { password, perms } = userOf('app');
  assert.match(password, /^\$2b\$12\$/);
  assert.ok(compareSync(goodPassword, password));
  assert.deepEqual(perms, ['query', 'execute']);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.equal(parseAuthFile(text(), defaultRules).size, 2);
  assert.equal(
    added.stdout + added.stderr,
    `added app to ${file}
app now has these rights:
  permissions    query, execute
  read           every table
  write          every table
  schema         read and change
  from           anywhere
`,
  );
});

test('a missing auth file is created only when adding an administrator', async (context) => {
  const { directory, file, text } = setUp(context);
  rmSync(file);
  const refused = await run([
    'user',
    'add',
    'app',
    '--perms',
    'query',
    '--file',
    file,
    '--generate',
  ]);
  assert.equal(refused.code, 2);
  assert.match(refused.stderr, /^there is no .*stockade user add admin --perms all$/);
  const elsewhere = join(directory, 'nowhere', 'auth.json');
  const addAdmin = ['user', 'add', 'admin', '--perms', 'all', '--no-password', '--file'];
  assert.equal((await run([...addAdmin, elsewhere])).code, 2);
  const creation = await run([...addAdmin, file]);
  assert.equal(creation.code, 0, creation.stderr);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.equal(parseAuthFile(text(), defaultRules).size, 1);
});

test("changing the administrator's password warns that admin.password is outdated", async (context) => {
  const admin = { ...root, username: 'admin' };
  const { directory, user } = setUp(context, [admin]);
  assert.doesNotMatch((await user('passwd admin --generate')).stderr, /old one/);
  writeFileSync(join(directory, 'admin.password'), goodPassword, { mode: 0o600 });
  const changed = await user('passwd admin --generate');
  assert.match(changed.stderr, /admin\.password still has the old one/);
});

test('passwords that are too weak are refused and nothing is written', async (context) => {
  const { user, text } = setUp(context);
  const before = text();
  for (const [password, reason] of [
    ['', /it is empty/],
    ['short', /less than 15 characters/],
    ['aaaaaaaaaaaaaaaaaaaa', /too easy to guess/],
    ['passwordpassword', /too easy to guess/],
    ['this is for app to use', /contains the name of the user/],
    [`${'x'.repeat(36)}${'y'.repeat(37)}`, /more than 72 bytes/],
  ] as const) {
    const { code, stderr } = await user('add app --password-file SECRET', password);
    assert.equal(code, 2, password);
    assert.match(stderr, reason, password);
  }
  assert.equal(text(), before);
  const short = await user('add other --allow-short --password-file SECRET', 'kW8#pq2m');
  assert.equal(short.code, 0, short.stderr);
});

test('a password is never read from arguments, and prompted for only on a terminal', (context) => {
  const { file, text, userOf } = setUp(context);
  const before = text();
  const argv = runProcess(['user', 'add', 'app', '--password', 'x'.repeat(20), '--file', file]);
  assert.equal(argv.code, 2);
  assert.match(argv.stderr, /unknown option '--password'/);
  const noTerminal = runProcess(['user', 'add', 'app', '--file', file]);
  assert.equal(noTerminal.code, 2);
  assert.match(noTerminal.stderr, /no terminal to ask/);
  assert.equal(text(), before);
  const piped = runProcess(
    ['user', 'add', 'app', '--password-file', '-', '--file', file],
    `${goodPassword}\n`,
  );
  assert.equal(piped.code, 0, piped.stderr);
  assert.ok(compareSync(goodPassword, userOf('app').password));
});

test('a generated password is printed once and is valid', async (context) => {
  const { user, userOf } = setUp(context);
  const { code, stdout } = await user('add app --generate');
  assert.equal(code, 0);
  assert.match(stdout, /^[A-Za-z0-9_-]{24}\n$/);
  assert.ok(compareSync(stdout.trim(), userOf('app').password));
});

test('a password file that others can read is refused', async (context) => {
  const { directory, user } = setUp(context);
  const path = join(directory, 'pass');
  writeFileSync(path, goodPassword);
  chmodSync(path, 0o644);
  const { code, stderr } = await user(`add app --password-file ${path}`);
  assert.equal(code, 78);
  assert.match(stderr, /mode 0644/);
});

test('permissions are granted and revoked by name, and unknown names get a suggestion', async (context) => {
  const { user, userOf } = setUp(context);
  assert.equal((await user('add app --no-password')).code, 0);
  assert.equal((await user('grant app query execute')).code, 0);
  assert.deepEqual(userOf('app').perms, ['query', 'execute']);
  assert.equal((await user('grant app query')).code, 0);
  assert.deepEqual(userOf('app').perms, ['query', 'execute'], 'no duplicate permission');
  assert.equal((await user('revoke app query')).code, 0);
  assert.deepEqual(userOf('app').perms, ['execute']);
  const wrong = await user('grant app qery');
  assert.equal(wrong.code, 2);
  assert.match(wrong.stderr, /Did you mean query\?/);
  assert.match((await user('revoke app backup')).stderr, /does not hold backup/);
  assert.match((await user('grant ap query')).stderr, /Did you mean app\?/);
});

test('removing or demoting the last administrator exits with code 5 and writes nothing', async (context) => {
  const { user, text } = setUp(context);
  const before = text();
  for (const args of ['remove root', 'revoke root all']) {
    const { code, stderr } = await user(args);
    assert.equal(code, 5, args);
    assert.match(stderr, /no user with "all" or "admin"/);
  }
  assert.equal(text(), before);
  assert.equal((await user('add second --no-password --perms admin')).code, 0);
  assert.equal((await user('remove root')).code, 0);
  assert.doesNotMatch(text(), /root/);
});

test('rules can be set, changed and cleared, and invalid ones are refused', async (context) => {
  const { user, text } = setUp(context);
  assert.equal((await user('add app --no-password --perms query --read orders,customers')).code, 0);
  assert.match(
    (await user('list')).stdout,
    /^app +query +none +0 +anywhere +orders,customers +- +-$/m,
  );
  assert.equal((await user('rules app --write orders --allow-from 10.0.0.0/8,::1')).code, 0);
  assert.equal((await user('grant app execute')).code, 0);
  assert.match(
    (await user('list')).stdout,
    /^app +query,execute +none +0 +10\.0\.0\.0\/8,::1 +orders,customers +orders +-$/m,
  );
  assert.equal((await user('rules app --all-tables --allow-from=')).code, 0);
  assert.match((await user('list')).stdout, /^app +query,execute +none +0 +anywhere +\* +\* +-$/m);
  assert.equal((await user('rules app --deadline 5s')).code, 0);
  assert.match(text(), /"statement_deadline_ms": 5000/);
  assert.equal((await user('rules app --deadline=')).code, 0);
  assert.doesNotMatch(text(), /statement_deadline_ms/);
  assert.equal((await user('rules app --deadline 2h')).code, 2);
  const before = text();
  assert.match(
    (await user('rules app --allow-from 10.0.0.1/8')).stderr,
    /bits set after its prefix/,
  );
  assert.match(
    (await user('rules root --read orders')).stderr,
    /cannot restrict a user who holds "all"/,
  );
  assert.equal(text(), before);
});

test('a user reads and writes only what its permissions let it reach', async (context) => {
  const { user } = setUp(context);
  const added = await user('add monitor --no-password --perms metrics');
  assert.match(added.stderr, /read +nothing\n +write +nothing\n +schema +nothing\n/);
  await user('add reader --no-password --perms query');
  await user('add saver --no-password --perms backup');
  const { stdout } = await user('list');
  assert.match(stdout, /^monitor .* anywhere +- +- +-$/m);
  for (const name of ['reader', 'saver'])
    assert.match(stdout, new RegExp(`^${name} .* anywhere +\\* +- +-$`, 'm'));
  assert.partialDeepStrictEqual(JSON.parse((await user('list --json')).stdout), [
    { user: 'monitor', schema: false },
  ]);
});

test('a token is shown once, stored as a digest, listed by id and revoked individually', async (context) => {
  const { user, text } = setUp(context);
  assert.equal((await user('add ci --no-password --perms query')).code, 0);
  const [one, two] = [await user('token add ci --ttl 1h --note build'), await user('token add ci')];
  assert.match(one.stdout, /^stk_[0-9a-f]{16}_[A-Za-z0-9_-]{43}\n$/);
  const id = one.stdout.slice(4, 20);
  assert.doesNotMatch(text(), new RegExp(one.stdout.trim().slice(21)), 'only a digest is kept');
  const listed = JSON.parse((await user('token list --json')).stdout) as {
    id: string;
    note: string;
  }[];
  assert.deepEqual(
    listed.map((token) => [token.id, token.note]),
    [
      [id, 'build'],
      [two.stdout.slice(4, 20), ''],
    ],
  );
  assert.equal((await user('token add ci --perms query --note less')).code, 0);
  assert.match((await user('token list')).stdout, /ci +\S+Z +query +less/);
  assert.match((await user('token add ci --perms querry')).stderr, /Did you mean query/);
  assert.equal((await user(`token revoke ${id}`)).code, 0);
  assert.doesNotMatch(text(), new RegExp(id));
  assert.match(text(), new RegExp(two.stdout.slice(4, 20)));
  assert.equal((await user(`token revoke ${id}`)).code, 2);
  for (const ttl of ['0d', '367d', '1y', '30', '59s']) {
    assert.match((await user(`token add ci --ttl ${ttl}`)).stderr, /--ttl .* is invalid/, ttl);
  }
});

test('a signer is added from an issuer or a public key, listed and revoked', async (context) => {
  const { user, text } = setUp(context);
  const directory = mkdtempSync(join(tmpdir(), 'stockade-keys-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  writeFileSync(join(directory, 'public'), publicKey.export({ type: 'spki', format: 'pem' }));
  writeFileSync(join(directory, 'private'), privateKey.export({ type: 'pkcs8', format: 'pem' }));
  const issuer = 'signer add root --issuer https://id.example.com --audience stockade';
  assert.match((await user(issuer)).stderr, /all of "issuer", "audience" and "claims"/);
  assert.match((await user(`${issuer.replace('https', 'http')} --claim a=b`)).stderr, /https URL/);
  assert.equal((await user(`${issuer} --claim sub=a=b --claim groups=dba`)).code, 0);
  assert.match((await user(`${issuer} --claim groups=dba --claim sub=a=b`)).stderr, /twice/);
  assert.equal((await user(`signer add root --public-key ${directory}/private`)).code, 2);
  assert.equal((await user(`signer add root --public-key ${directory}/public`)).code, 0);
  const { stdout } = await user('signer list');
  assert.match(stdout, /root +public key [\w-]{43}/);
  const id = /(\w{16}) +root +https:\S+ for stockade with sub=a=b groups=dba/.exec(stdout)?.[1];
  assert.equal((await user(`signer revoke ${id}`)).code, 0);
  assert.doesNotMatch(text(), /id\.example|PRIVATE/);
  assert.match(text(), /PUBLIC KEY/);
  assert.equal((await user(`signer revoke ${id}`)).code, 2);
});

test('JWT-06 a signer for an email address requires that it is verified, unless told otherwise', async (context) => {
  const { user } = setUp(context);
  const add = 'signer add root --issuer https://id.example.com --audience stockade --claim';
  await user(`${add} email=ada@example.com`);
  await user(`${add} email=bob@example.com --allow-unverified-email`);
  const { stdout } = await user('signer list');
  assert.match(stdout, /with email_verified=true email=ada@example\.com$/m);
  assert.match(stdout, /with email=bob@example\.com$/m);
});

test("importing rqlite's auth file hashes the passwords and gives a valid file", async (context) => {
  const { directory, user, text, userOf } = setUp(context);
  const source = join(directory, 'rqlite.json');
  const rqlite = (users: readonly object[]): void =>
    writeFileSync(source, JSON.stringify(users), { mode: 0o600 });
  const bob = { username: 'bob', password: 'secret1', perms: ['all'] };
  const mary = { username: 'mary', password: 'a much longer secret', perms: ['query', 'backup'] };
  rqlite([bob, mary, { username: '*', perms: ['status', 'ready'] }]);
  const result = await user(`import ${source}`);
  assert.equal(result.code, 0, result.stderr);
  assert.ok(compareSync('secret1', userOf('bob').password));
  assert.ok(compareSync('a much longer secret', userOf('mary').password));
  assert.deepEqual(userOf('*').perms, ['ready']);
  assert.equal(parseAuthFile(text(), defaultRules).size, 4);
  assert.match(result.stderr, /bob: its password is short/);
  assert.match(result.stderr, /\*: status for anonymous clients was not imported/);
  assert.doesNotMatch(text(), /secret1/);
  const before = text();
  assert.equal((await user(`import ${source}`)).code, 5, 'existing users require --replace');
  for (const [users, reason] of [
    [[bob, { username: 'eve', perms: ['all'] }], /rqlite's file, line 1: "password" is missing/],
    [[bob, { username: 'eve', password: 'x' }], /"perms" is missing; rqlite would reuse/],
    [[bob, { ...mary, perms: ['sudo'] }], /"perms\[0\]" must be one of/],
    [[bob, { ...mary, password: '' }], /cannot be used: it is empty/],
    [[bob, { ...mary, username: 'a b' }], /"username" must be 1 to 64/],
  ] as const) {
    rqlite(users);
    const refused = await user(`import ${source} --replace`);
    assert.equal(refused.code, 78, refused.stderr);
    assert.match(refused.stderr, reason);
    assert.equal(text(), before);
  }
});

test('an import creates a missing auth file if it includes an administrator', async (context) => {
  const { directory, file, user, userOf } = setUp(context);
  rmSync(file);
  const source = join(directory, 'rqlite.json');
  const mary = { username: 'mary', password: root.password, perms: ['query'] };
  writeFileSync(source, JSON.stringify([mary]), { mode: 0o600 });
  assert.equal((await user(`import ${source}`)).code, 5);
  writeFileSync(source, JSON.stringify([{ ...mary, perms: ['all'] }]), { mode: 0o600 });
  assert.equal((await user(`import ${source}`)).code, 0);
  assert.equal(userOf('mary').perms[0], 'all');
  assert.equal(statSync(file).mode & 0o777, 0o600);
});

test('check validates the file like a server and reports the line', async (context) => {
  const { file, user } = setUp(context);
  const validResult = await user('check');
  assert.equal(validResult.code, 0, validResult.stderr);
  assert.match(validResult.stdout, /1 users, the file is valid/);
  assert.match(validResult.stderr, /line 1: root: its hash has a cost below 12/);
  writeFileSync(file, JSON.stringify([{ ...root, password: 'plain text here' }]));
  const wrong = await user('check');
  assert.equal(wrong.code, 78);
  assert.match(wrong.stderr, /line 1: the password is not a bcrypt hash/);
});

test('the auth file and a secret are what the person sees, in each encoding', async (context) => {
  const { directory, file, user, userOf } = setUp(context);
  const secret = join(directory, 'saved');
  for (const [name, encode] of Object.entries(encodings)) {
    writeFileSync(file, encode(JSON.stringify([root])));
    assert.equal((await user('check')).code, 0, name);
    writeFileSync(secret, encode('tökén \r\n'), { mode: 0o600 });
    assert.equal(await readSecretFile(secret), 'tökén ', name);
    const connect = () => resolveConnection({ server: 'https://localhost', tokenFile: secret });
    await assert.rejects(connect(), { code: 'usage', message: /is not a token/ });
    writeFileSync(secret, encode('token \r\n'));
    assert.equal((await connect()).authorization, 'Bearer token', name);
  }
  await user('add app --perms query --password-file SECRET', `\ufeff${goodPassword}\r\n`);
  assert.ok(compareSync(goodPassword, userOf('app').password));
  writeFileSync(file, `// our users\n${JSON.stringify([root])}`);
  assert.match((await user('check')).stderr, /line 1: JSON has no comments/);
});

test('the group and each command have help, and a mistyped command gets a suggestion', () => {
  assert.match(runProcess(['user', '--help']).stdout, /token +add, list or revoke/);
  assert.match(runProcess(['user', 'add', '--help']).stdout, /Usage: stockade user add .*<NAME>/);
  const group = runProcess(['user', 'token']);
  assert.match(group.stdout, /^ {2}add /m);
  assert.equal(group.code, 2);
  const wrong = runProcess(['user', 'ad', 'app']);
  assert.equal(wrong.code, 2);
  assert.match(wrong.stderr, /unknown command 'ad' \(Did you mean add\?\)/);
});

/** Responds to prompts in a pseudo-terminal and prints everything that was displayed. */
const terminalScript = `
import json, os, pty, signal, sys
signal.alarm(${timeoutMs / 1000})
pid, fd = pty.fork()
if pid == 0: os.execv(sys.argv[1], sys.argv[1:-1])
shown, typed = b'', 0
lines = [line.encode() for line in json.loads(sys.argv[-1])]
while True:
    try: data = os.read(fd, 1024)
    except OSError: break
    if not data: break
    shown += data
    if typed < len(lines) and shown.count(b': ') > typed:
        os.write(fd, lines[typed]); typed += 1
code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
sys.stdout.buffer.write(shown + b'|exit %d' % code)
`;

import { resolveConnection } from '#cli/client/connection-options.ts';
import { readSecretFile } from '#cli/users/secret-input.ts';
import { encodings } from '#test/support/encodings.ts';
import { stockadeProgram } from '#test/support/programs.ts';

test(
  'a terminal prompts for the password twice and never echoes it',
  requires('python3'),
  async (context) => {
    const { file, userOf, text } = setUp(context);
    const typeLines = (...lines: readonly string[]): Promise<string> =>
      new Promise((resolve) => {
        const keys = JSON.stringify(lines);
        const args = [stockadeProgram, 'user', 'add', 'app', '--file', file];
        const child = spawn('python3', ['-c', terminalScript, process.execPath, ...args, keys]);
        let screen = '';
        child.stdout.on('data', (chunk: Buffer) => {
          screen += chunk.toString();
        });
        child.on('close', () => resolve(screen));
      });
    const before = text();
    const different = await typeLines(`${goodPassword}\r`, 'something else entirely\r');
    assert.match(different, /the passwords do not match/);
    assert.match(different, /\|exit 2$/);
    const cancellation = await typeLines(`${goodPassword}\u0003`);
    assert.match(cancellation, /cancelled/);
    assert.equal(text(), before);
    const screen = await typeLines(
      `${goodPassword}x\u007f\r`,
      `two typos\u0015typo \u0017${goodPassword}\r`,
    );
    assert.match(screen, /New password of app: [\s\S]*Repeat the password: [\s\S]*\|exit 0$/);
    assert.doesNotMatch(screen, /password long/);
    assert.ok(compareSync(goodPassword, userOf('app').password));
  },
);
