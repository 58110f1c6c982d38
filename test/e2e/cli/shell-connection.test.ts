// The shell as one connection, compared with the sqlite3 program, and `.import`.
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { Cluster, eventually, retryUntilReady, stockade } from '#test/e2e/support/cluster.ts';
import { stockadeProgram } from '#test/programs.ts';

/** No time limit may end a transaction on a slow machine. */
const settings = `db:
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

const script = `
CREATE TABLE parent(id INTEGER PRIMARY KEY, name TEXT UNIQUE, born DATE, good BOOLEAN, size REAL);
CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE, name);
PRAGMA foreign_keys;
INSERT INTO parent VALUES (7, "ada", '1815-12-10', 1, 2), (9007199254740993, 'bob', 0, 0, 0.5);
INSERT INTO child VALUES (last_insert_rowid(), changes()), (404, 'orphan');
CREATE TABLE remembered AS SELECT last_insert_rowid() AS id;
SELECT * FROM remembered;
BEGIN;
SELECT changes(), last_insert_rowid(), total_changes();
DELETE FROM parent;
SELECT count(*), changes() FROM parent;
ROLLBACK;
SELECT * FROM parent;
PRAGMA foreign_keys = ON;
INSERT INTO child VALUES (405, 'refused');
BEGIN IMMEDIATE;
PRAGMA foreign_keys = OFF;
PRAGMA foreign_keys;
INSERT INTO parent(id, name) VALUES (1, 'cy');
INSERT INTO child VALUES (last_insert_rowid(), 'of-cy');
INSERT INTO parent(id, name) VALUES (2, 'dan'), (3, 'ada');
BEGIN;
SAVEPOINT a;
DELETE FROM parent WHERE id = 1;
SELECT * FROM child;
ROLLBACK TO a;
RELEASE a;
CREATE TEMP TABLE kept AS SELECT name FROM parent;
SELECT count(*) FROM kept;
DROP TABLE kept;
END;
COMMIT;
RELEASE a;
SELECT * FROM child;
SAVEPOINT Outer_one;
UPDATE parent SET size = 1;
SAVEPOINT inner_one;
SAVEPOINT outer_one;
UPDATE parent SET size = 2;
RELEASE outer_one;
SAVEPOINT outer_one;
ROLLBACK TO inner_one;
RELEASE "OUTER_ONE";
ROLLBACK;
SELECT id, size FROM parent;
SAVEPOINT undone;
DELETE FROM child;
ROLLBACK;
PRAGMA foreign_keys = OFF;
BEGIN;
CREATE TABLE rebuilt(id INTEGER PRIMARY KEY, name TEXT);
INSERT INTO rebuilt SELECT id, name FROM parent;
DROP TABLE parent;
ALTER TABLE rebuilt RENAME TO parent;
COMMIT;
SELECT * FROM child LEFT JOIN parent ON id = parent;
BEGIN;
DELETE FROM child;
`;

test(
  'a script with transactions gives the same rows as in sqlite3',
  requires('sqlite3'),
  async () => {
    const file = writeInput('script.sql', script);
    const sqliteArgs = ['-csv', '-header', join(directory, 'expected.db')];
    const expected = await promisify(execFile)('sqlite3', [...sqliteArgs, `.read ${file}`]).then(
      () => assert.fail('the script has errors'),
      (error: { readonly stdout: string; readonly stderr: string }) => error,
    );
    const actual = await shell('.bail off', `.read ${file}`);
    assert.equal(
      actual.stdout.replaceAll('\r', ''),
      expected.stdout.replaceAll('\r', ''),
      actual.stderr,
    );
    const reasons = (text: string) => text.match(/(?:cannot|no such|UNIQUE|FOREIGN).*[a-z]/g);
    assert.deepEqual(reasons(actual.stderr), reasons(expected.stderr));
    assert.match(actual.stderr, /the open transaction was rolled back\n$/);
    const count = 'SELECT count(*) FROM child';
    const left = execFileSync('sqlite3', [join(directory, 'expected.db'), count]).toString();
    assert.deepEqual(await cluster.query(0, count), [[Number(left)]]);
  },
);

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
  assert.equal(typed.stdout, '[{"a":true,"b":"2020-01-02T00:00:00Z","c":"AP8="}]\n');
  assert.ok((await lastIndex()) >= first + 2, 'a strong read goes through the log');
  const large = await shell(
    'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50000) SELECT i FROM n',
  );
  assert.ok(large.stdout.endsWith('\r\n50000\r\n'), large.stderr);
});

test('.import stores the same rows as sqlite3', requires('sqlite3'), async () => {
  const file = writeInput(
    'same.csv',
    '\ufeff"the id",text\r\n1,"a ""b"", c"\r\n2,"two\r\nlines\n"\n3,\n4,""\n5, é \n6,last',
  );
  const commands = [`.import --csv ${file} same`, 'SELECT "the id" || hex(text) v FROM same'];
  const expected = execFileSync('sqlite3', ['-header', ':memory:', ...commands]).toString();
  const { stdout, stderr } = await shell(...commands);
  assert.equal(stdout.replaceAll('\r', ''), expected);
  assert.equal(stderr.split('\n').at(-2), 'imported 6 rows (lines 2 to 9) into the new table same');
});

test('.import stops at a bad line, and has imported exactly the rows before it', async () => {
  const good = 'id,text\r\n1,"a\r\nb"\r\n\r\n2,c\r\n';
  const cases = [
    ['3\n9,z', 'expected 2 fields, but found 1'],
    ['3,"open\n9,z', 'a quote is not closed'],
    ['3,"a"b\n9,z', 'a quoted field continues'],
    ['3,M\xfcller\n9,z', 'it is not valid UTF-8'],
    [`3,"${'x'.repeat(5 * 2 ** 20)}"\n`, 'the record is larger'],
    ['1,again\n9,z', 'UNIQUE constraint failed'],
  ] as const;
  const commands = cases.flatMap(([bad], at) => [
    `CREATE TABLE bad${at}(id INTEGER PRIMARY KEY ON CONFLICT FAIL, text)`,
    `.import --skip 1 ${writeInput(`${at}.csv`, Buffer.from(good + bad, 'latin1'))} bad${at}`,
    `SELECT group_concat(id, '+') v FROM bad${at}`,
  ]);
  const { stdout, stderr } = await shell(
    '.bail off',
    ...commands,
    'BEGIN; DELETE FROM bad5',
    commands.at(-2) ?? '',
    `${commands.at(-1)}; ROLLBACK`,
    `.import ${directory}/missing.csv t`,
  );
  assert.equal(stdout, 'v\r\n1+2\r\n'.repeat(cases.length + 1), stderr);
  for (const [at, [, reason]] of cases.entries()) {
    const report = `imported 2 rows \\(lines 2 to 5\\) into bad${at}; to continue, use --skip 4`;
    assert.match(stderr, new RegExp(`line 6: ${reason}.*\n  ${report}`));
  }
  assert.match(stderr, /into bad5; not committed yet/);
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
