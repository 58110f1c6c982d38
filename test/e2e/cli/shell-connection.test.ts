// The shell as one connection, compared with the sqlite3 program, and `.import`.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { after, before, type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { type ShellScript, shellScripts } from './shell-scripts.ts';

/** No time limit may end a transaction on a slow machine. The keys start off, as in sqlite3. */
const settings = `db:
  foreignKeys: false
  transactionBlockMs: 120000
  transactionIdleMs: 120000
  maxBytes: 1048576
compat:
  doubleQuotedStrings: true
`;

let cluster: Cluster;
let directory: string;

before(async () => {
  directory = mkdtempSync(join(tmpdir(), 'stockade-shell-'));
  cluster = await Cluster.startWith(settings, [], 1);
});
after(async () => {
  await cluster.remove();
  rmSync(directory, { recursive: true });
});

const shellArgs = (): readonly string[] => [
  'shell',
  '--server',
  cluster.directory,
  '--mode',
  'csv',
];

const shell = (...args: readonly string[]) => stockade([...shellArgs(), ...args]);

const writeInput = (name: string, content: string | Buffer): string => {
  writeFileSync(join(directory, name), content, { mode: 0o600 });
  return join(directory, name);
};

/** Returns the shell's options for the new user. */
const addUser = async (name: string, ...options: readonly string[]): Promise<readonly string[]> => {
  const password = ['--password-file', writeInput('password', 'seven words that nobody would say')];
  const added = await stockade([
    'user',
    'add',
    name,
    '--file',
    cluster.file.auth,
    ...password,
    ...options,
  ]);
  assert.equal(added.code, 0, added.stderr);
  assert.equal((await cluster.request(0, '/auth/reload', { method: 'POST' })).status, 200);
  return ['--user', name, ...password];
};

/** Starts a shell. The returned function runs lines, and returns the messages that they caused. */
const startShell = (t: TestContext): ((lines: string) => Promise<string>) => {
  const child = spawn(process.execPath, [stockadeProgram, ...shellArgs()], { stdio: 'pipe' });
  t.after(async () => {
    child.stdin.end();
    if (child.exitCode === null) await once(child, 'exit');
  });
  let messages = '';
  child.stderr.on('data', (chunk: Buffer) => {
    messages += chunk.toString();
  });
  return async (lines) => {
    messages = '';
    child.stdin.write(`${lines}\n.timer\n`);
    await eventually('the lines have run', () => Promise.resolve(messages.includes('timer is')));
    return messages.replace(/timer is.*\n/, '');
  };
};

/** Runs a script in a new directory, and returns all that it has left behind. */
const runScript = async (command: readonly string[], { script, files = {} }: ShellScript) => {
  const cwd = mkdtempSync(join(directory, 'script-'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const child = spawn(command[0] ?? '', command.slice(1), { cwd });
  child.stdin.end(script);
  const [stdout, stderr, [code]] = await Promise.all([
    readText(child.stdout),
    readText(child.stderr),
    once(child, 'close'),
  ]);
  const written = readdirSync(cwd).map((name) => [name, readFileSync(join(cwd, name), 'utf8')]);
  const reasons = stderr.match(/(?:cannot|no such|UNIQUE|FOREIGN).*[a-z]/g);
  return { stderr, stdout, written, reasons, code };
};

for (const script of shellScripts) {
  test(`the same bytes as sqlite3: ${script.name}`, requires('sqlite3'), async () => {
    const sqlite = ['sqlite3', '-init', '/dev/null', join(directory, 'expected.db')];
    const { stderr: _, ...expected } = await runScript(sqlite, script);
    const ours = [process.execPath, stockadeProgram, 'shell', '--server', cluster.directory];
    const { stderr, ...actual } = await runScript(ours, script);
    assert.match(stderr, script.messages ?? /^$/);
    assert.equal(actual.stdout, expected.stdout);
    assert.deepEqual(actual, expected);
  });
}

test('what a script for sqlite3 cannot do here is refused, with what to do instead', async () => {
  const [table, loop] = ['CREATE TABLE IF NOT EXISTS poem(a)', join(directory, 'loop.sql')];
  const { stdout, stderr } = await shell(
    '.bail off',
    table,
    '.dump POEM',
    '.open other.db',
    '.output |less',
    '.step',
    `.read ${writeInput('loop.sql', `.read ${loop}`)}`,
    "PRAGMA foreign_keys=OFF; BEGIN TRANSACTION; INSERT INTO sqlite_schema(type) VALUES('table')",
  );
  assert.equal(stdout, '');
  assert.match(stderr, /POEM is a table.*\n.*"\.dump - poem"/);
  assert.match(stderr, /no command \.open\n.*--server/);
  assert.match(stderr, /usage: \.output.*\nError: there is no command \.step\n/);
  assert.match(stderr, /nested too deeply\nError: .*Load a dump .*\.restore FILE\n/s);
});

test('after SQL has ended a transaction, nothing runs until ROLLBACK', async () => {
  const { stdout, stderr } = await shell(
    '.bail off',
    'CREATE TABLE once(a UNIQUE, b REFERENCES once(a) DEFERRABLE INITIALLY DEFERRED)',
    'PRAGMA foreign_keys = ON; INSERT INTO once VALUES (1, 1)',
    'BEGIN; INSERT OR ROLLBACK INTO once VALUES (1, 1); DELETE FROM once; COMMIT; BEGIN',
    'ROLLBACK TO a; DELETE FROM once',
    '.tables',
    'ROLLBACK; BEGIN; INSERT INTO once VALUES (2, 3); COMMIT; DELETE FROM once; ROLLBACK',
    'BEGIN; CREATE TEMP TABLE copy AS SELECT * FROM once; DELETE FROM once; COMMIT; ROLLBACK',
    'SELECT * FROM once; PRAGMA foreign_keys',
  );
  assert.equal(stdout, 'a,b\r\n1,1\r\nforeign_keys\r\n1\r\n', stderr);
  assert.equal(stderr.match(/so nothing runs until ROLLBACK/g)?.length, 7, stderr);
  assert.match(stderr, /cannot outlast their transaction\n {2}DROP copy first/);
});

test('each user can do what its permissions allow', async () => {
  await cluster.execute(0, ['CREATE TABLE own(id INTEGER PRIMARY KEY, a)']);
  const ruled = await addUser(
    'ruled',
    '--perms',
    'query,execute',
    '--read',
    'own',
    '--write',
    'own',
  );
  const file = writeInput('own.csv', '20,x\n');
  const written = await shell(
    ...ruled,
    '.bail off',
    'PRAGMA foreign_keys = OFF; INSERT INTO own VALUES (5, 0)',
    'INSERT INTO own VALUES (6, last_insert_rowid())',
    `.import ${file} own`,
    'BEGIN; DELETE FROM own; ROLLBACK; SELECT * FROM own',
  );
  assert.equal(written.stdout, 'id,a\r\n5,0\r\n6,5\r\n20,x\r\n', written.stderr);
  assert.match(written.stderr, /imported 1 row.*\nError: .*permission transaction/);
  const reader = await addUser('reader', '--perms', 'query');
  const read = await shell(...reader, 'BEGIN; SELECT count(*) n FROM own; COMMIT; DELETE FROM own');
  assert.deepEqual([read.code, read.stdout], [1, 'n\r\n3\r\n']);
  const writer = await addUser('writer', '--perms', 'execute');
  const imported = await shell(...writer, `.import ${writeInput('own.csv', '21,y\n20,z\n')} own`);
  assert.match(imported.stderr, /line 2: UNIQUE.*\n {2}imported 1 row \(line 1\) into own/);
});

test('read levels, the values of JSON and large results are those of /db/query', async () => {
  await cluster.execute(0, [
    'CREATE TABLE typed(a BOOLEAN, b DATE, c BLOB)',
    "INSERT INTO typed VALUES (1, '2020-01-02', x'00ff')",
  ]);
  const lastIndex = async (): Promise<number> => {
    const body = '["SELECT 1"]';
    const { json } = await cluster.request(0, '/db/query?level=strong&raft_index', { body });
    return (json as { readonly raft_index: number }).raft_index;
  };
  const first = await lastIndex();
  const typed = await shell('.consistency strong', '.mode json', 'SELECT * FROM typed');
  assert.equal(typed.stdout, '[{"a":true,"b":"2020-01-02","c":"AP8="}]\n');
  assert.ok((await lastIndex()) >= first + 2, 'a strong read goes through the log');
  const large = await shell(
    'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50000) SELECT i FROM n',
  );
  assert.ok(large.stdout.endsWith('\r\n50000\r\n'), large.stderr);
});

test('.import stops at a bad line, and has imported exactly the rows before it', async () => {
  const good = 'id,text\r\n1,"a\r\nb"\r\n\r\n2,c\r\n';
  const cases = [
    ['x,y\n9,z', '"x" is not a number for the INTEGER column id'],
    ['3,"open\n9,z', 'a quote is not closed'],
    ['3,"a"b\n9,z', 'a quoted field continues'],
    [`3,"${'x'.repeat(5 * 2 ** 20)}"\n`, 'the record is larger'],
    ['1,again\n9,z', 'UNIQUE constraint failed'],
  ] as const;
  const commands = cases.flatMap(([bad], at) => [
    `CREATE TABLE bad${at}(id INTEGER PRIMARY KEY ON CONFLICT FAIL, text)`,
    `.import --skip 1 ${writeInput(`${at}.csv`, good + bad)} bad${at}`,
    `SELECT group_concat(id, '+') v FROM bad${at}`,
  ]);
  const { stdout, stderr } = await shell(
    '.bail off',
    ...commands,
    'BEGIN; DELETE FROM bad4',
    commands.at(-2) ?? '',
    `${commands.at(-1)}; ROLLBACK`,
    `.import ${directory}/missing.csv t`,
  );
  assert.equal(stdout, 'v\r\n1+2\r\n'.repeat(cases.length + 1), stderr);
  for (const [at, [, reason]] of cases.entries()) {
    const report = `imported 2 rows \\(lines 2 to 5\\) into bad${at}; left out 1 empty row; to continue, use --skip 4`;
    assert.match(stderr, new RegExp(`line 6: ${reason}.*\n  ${report}`));
  }
  assert.match(stderr, /into bad4; left out 1 empty row; not committed yet/);
  assert.match(stderr, /missing\.csv: it cannot be read.*\n {2}Nothing was imported/);
});

test('.import needs little memory for a long file', async () => {
  const rows = Number(process.env['STOCKADE_IMPORT_ROWS'] ?? 10_000);
  const file = writeInput('long.csv', 'id,text,note\n');
  for (let start = 0; start < rows; start += 1000) {
    const row = (_: unknown, at: number) =>
      `${start + at},"say ""${start + at}"",\nplease",plain\n`;
    appendFileSync(file, Array.from({ length: 1000 }, row).join(''));
  }
  const args = ['--max-old-space-size=64', stockadeProgram, ...shellArgs()];
  const { stderr } = await promisify(execFile)(process.execPath, [...args, `.import ${file} long`]);
  assert.ok(stderr.includes(`imported ${rows} rows (lines 2 to ${2 * rows + 1})`), stderr);
  const intact = `SELECT count(*) FROM long
    WHERE id = rowid - 1 AND text = 'say "' || id || '",' || char(10) || 'please'`;
  assert.deepEqual(await cluster.query(0, intact), [[rows]]);
});

test('a restart loses only an open transaction, and no pragma or counter', async (t) => {
  const [idle, busy] = [startShell(t), startShell(t)];
  const setUp = '.bail off\nPRAGMA foreign_keys = ON;';
  const create = 'CREATE TABLE kept(id INTEGER PRIMARY KEY, a REFERENCES kept);';
  assert.equal(await idle(`${setUp} ${create} INSERT INTO kept VALUES (7, NULL);`), '');
  assert.equal(await busy(`${setUp} BEGIN; DELETE FROM kept;`), '');
  await cluster.stop();
  cluster = await Cluster.resume(cluster.directory, cluster.portBase, 1);
  await retryUntilReady(() => cluster.request(0, '/readyz'));
  const orphan = 'INSERT INTO kept VALUES (20, 404);';
  assert.match(
    await busy(
      `INSERT INTO kept VALUES (1, 1); INSERT INTO kept VALUES (2, 2); ROLLBACK; ${orphan}`,
    ),
    /^Error: .*leader has changed\n.*rolled back.*\nError: .*until ROLLBACK\nError: FOREIGN KEY/,
  );
  assert.equal(
    await idle(`INSERT INTO kept VALUES (8, last_insert_rowid()); ${orphan}`),
    'Error: FOREIGN KEY constraint failed\n',
  );
  assert.deepEqual(await cluster.query(0, 'SELECT * FROM kept'), [
    [7, null],
    [8, 7],
  ]);
});
