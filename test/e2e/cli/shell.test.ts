// The shell and the backup commands against a real node, from scripts and from a pseudo-terminal.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, before, type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { statementBytesMax } from '#base/limits.ts';
import { resolveConnection } from '#cli/client/connection-options.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

let cluster: Cluster;
let directory: string;

before(async () => {
  directory = mkdtempSync(join(tmpdir(), 'stockade-shell-'));
  // A write that is to be interrupted must outlast a slow machine.
  cluster = await Cluster.startWith('db:\n  writeTimeoutMs: 600000\n  foreignKeys: false\n', [], 1);
  await cluster.execute(0, [
    'CREATE TABLE greeting(id INTEGER PRIMARY KEY, text TEXT)',
    "INSERT INTO greeting(text) VALUES('hello'),('it''s me')",
  ]);
});
after(async () => {
  await cluster.remove();
  rmSync(directory, { recursive: true });
});

const shell = (args: readonly string[], input: string | Buffer = '') =>
  new Promise<{ code: number | null; stdout: string; stderr: string }>((resolve) => {
    const child = spawn(process.execPath, [
      stockadeProgram,
      'shell',
      '--server',
      cluster.directory,
      ...args,
    ]);
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk: Buffer) => {
      stdout += chunk.toString();
    });
    child.stderr.on('data', (chunk: Buffer) => {
      stderr += chunk.toString();
    });
    child.on('close', (code) => resolve({ code, stdout, stderr }));
    child.stdin.on('error', () => undefined);
    child.stdin.end(input);
  });

/** Returns the shell's options for the new user. */
const addUser = async (name: string, permission: string): Promise<readonly string[]> => {
  const passwordFile = join(directory, 'password');
  writeFileSync(passwordFile, 'seven words that nobody else would say\n', { mode: 0o600 });
  const targetArgs = ['--file', cluster.file.auth, '--password-file', passwordFile];
  const added = await stockade(['user', 'add', name, '--perms', permission, ...targetArgs]);
  assert.equal(added.code, 0, added.stderr);
  // Logging in before the user is loaded would fail and trigger throttling.
  const reloaded = await cluster.request(0, '/auth/reload', { method: 'POST' });
  assert.equal(reloaded.status, 200, reloaded.text);
  return ['--user', name, '--password-file', passwordFile];
};

test('without a stream, nothing runs after a rejected BEGIN or PRAGMA foreign_keys=OFF', async () => {
  const user = await addUser('unread', 'execute');
  const script = join(directory, 'held.sql');
  for (const first of [
    '-- undo\nbegin;\n',
    'SELECT 1; SAVEPOINT s; ',
    'PRAGMA other.foreign_keys /* y */ = OFF;\n',
    'INSERT INTO greeting VALUES (9, last_insert_rowid());\n',
    'PRAGMA foreign_keys=ON; BEGIN;\n',
    `SELECT '${'x'.repeat(statementBytesMax)}\n`,
  ]) {
    const text = `.bail off\n${first}DELETE FROM greeting;\nROLLBACK;\n`;
    writeFileSync(script, text);
    for (const result of [
      await shell(user, text),
      await shell([...user, `.read ${script}`, 'DELETE FROM greeting']),
    ]) {
      assert.equal(result.code, 1);
      assert.match(result.stderr, /nothing more is run/);
    }
  }
  const counted = await shell(
    ['--mode', 'csv'],
    '.bail off\nPRAGMA foreign_keys=ON;\nSELECT count(*) n FROM greeting',
  );
  assert.match(counted.stdout, /^n\s+2\s*$/);
});

test('a script stops at its first error, so a failed copy is not followed by its DROP', async () => {
  const copy = 'CREATE TEMP TABLE kept AS SELECT * FROM greeting;';
  for (const separator of ['\n', ' ']) {
    const { code, stderr } = await shell([], `${copy}${separator}DROP TABLE greeting;\n`);
    assert.equal(code, 1);
    assert.match(stderr, /temporary objects.*nothing more is run after that error/s);
  }
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM greeting'), [[2]]);
});

test('a script preserves every character in strings and stops at invalid UTF-8', async () => {
  const preserved = await shell(
    ['--mode', 'csv'],
    "SELECT hex('a\rb\u2028\r\n') h;\r\n.timer off\r\n",
  );
  assert.deepEqual([preserved.code, preserved.stdout.split(/\s+/)[1]], [0, '610D62E280A80D0A']);
  const latin = Buffer.from("INSERT INTO greeting(text) VALUES ('M\xfcller');", 'latin1');
  writeFileSync(join(directory, 'latin.sql'), latin);
  for (const { stderr } of [
    await shell([], latin),
    await shell([`.read ${directory}/latin.sql`]),
  ]) {
    assert.match(stderr, /line 1 is not valid UTF-8/);
  }
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM greeting'), [[2]]);
});

test('restore refuses a database file that has a WAL next to it', async (t) => {
  const file = join(directory, 'running.db');
  const database = new DatabaseSync(file);
  t.after(() => database.close());
  database.exec('PRAGMA journal_mode = WAL; CREATE TABLE t(a); INSERT INTO t VALUES (1)');
  const { code, stderr } = await stockade([
    'restore',
    file,
    '--force',
    '--server',
    cluster.directory,
  ]);
  assert.notEqual(code, 0);
  assert.match(stderr, /running\.db-wal.*VACUUM INTO/s);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM greeting'), [[2]]);
});

test('queries lists a running read without its values, and kill cancels it', async () => {
  const endless =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';
  // The read may reach its deadline before the commands have started.
  const read = eventually('the read is killed', async () => {
    const response = await cluster.request(0, '/db/query', { body: JSON.stringify([endless]) });
    return response.status === 409 && response;
  });
  const args = ['--server', cluster.directory];
  let [line, id] = ['', ''];
  await eventually('the read is listed and killed', async () => {
    const { stdout } = await stockade(['queries', ...args]);
    line = stdout.split('\n').find((one) => / reading /.test(one)) ?? '';
    id = line.split(' ')[0] ?? '';
    return id !== '' && (await stockade(['kill', id, ...args])).code === 0;
  });
  assert.match(line, /WITH RECURSIVE c\(x\) AS \(VALUES\(\?\) UNION ALL SELECT x \+ \? FROM c\)/);
  const response = await read;
  assert.match(response.text, new RegExp(`"code":"killed","requestId":"${id}"`));
  const again = await stockade(['kill', id, ...args]);
  assert.equal(again.code, 1);
  assert.match(again.stderr, /No request with this id is running/);
  const none = await stockade(['queries', '--json', ...args]);
  assert.deepEqual(JSON.parse(none.stdout), { queries: [] });
});

test('arguments run as statements in the selected mode, and a failure gives exit code 1', async () => {
  const good = await shell(['--mode', 'csv', 'SELECT id, text FROM greeting ORDER BY id']);
  assert.deepEqual(good, { code: 0, stdout: "id,text\r\n1,hello\r\n2,it's me\r\n", stderr: '' });
  const bad = await shell(['.bail off', 'SELECT nope', 'SELECT 1']);
  assert.equal(bad.code, 1);
  assert.match(bad.stderr, /Error: no such column: nope/);
  assert.equal(bad.stdout, '1\n');
});

test('piped input may contain multi-line statements, triggers and dot commands', async () => {
  const script = [
    'CREATE TABLE log(text TEXT);',
    'CREATE TRIGGER noted AFTER INSERT ON greeting BEGIN',
    "  INSERT INTO log VALUES('; not the end');",
    'END;',
    'INSERT INTO greeting(text)',
    "  VALUES('third'); SELECT text FROM log;",
    '.mode line',
    'SELECT count(*) AS n FROM greeting',
  ].join('\n');
  const piped = await shell([], script);
  assert.deepEqual(piped, {
    code: 0,
    stdout: '; not the end\n    n = 3\n',
    stderr: '',
  });
  const listed = await shell([], '.tables\n.schema log\n.exit\nSELECT 1;');
  assert.equal(listed.stdout, 'greeting  log     \nCREATE TABLE log(text TEXT);\n');
});

test('read-only and write-only users can use the shell', async () => {
  const runAs = async (name: string, permission: string, statement: string) =>
    shell([...(await addUser(name, permission)), statement]);
  const read = await runAs('reader', 'query', 'SELECT text FROM greeting WHERE id = 1');
  assert.deepEqual(read, { code: 0, stdout: 'hello\n', stderr: '' });
  const written = await runAs('writer', 'execute', 'CREATE TABLE written(a)');
  assert.deepEqual(written, { code: 0, stdout: '', stderr: '' });
  const neither = await runAs('looker', 'status', 'SELECT 1');
  assert.match(neither.stderr, /lacks the permission query and execute/);
});

test("commands of rqlite's shell work or suggest an alternative", async () => {
  const supported = await shell([], '.snapshot 10\n.reap\n');
  assert.equal(supported.code, 0, supported.stderr);
  assert.match(supported.stderr, /^(?:applied entries are durable|nothing was applied since)/);
  assert.match(supported.stdout, /^\{"snapshots_reaped":\d+,"wals_checkpointed":\d+\}\n$/);
  const unsupported = await shell([], '.bail off\n.boot file\n.snapshot many\n');
  assert.match(unsupported.stderr, /no command \.boot\n {2}Use \.restore FILE/);
  assert.match(unsupported.stderr, /usage: \.snapshot \[N\]/);
});

test('errors have a message, a hint and a distinct exit code', async () => {
  const unknown = await shell([], '.bail off\n.tabels\n.mode tabular\n.read nowhere.sql\n');
  assert.equal(unknown.code, 1);
  assert.match(unknown.stderr, /there is no command \.tabels\n {2}Did you mean \.tables\?/);
  assert.match(unknown.stderr, /usage: \.mode .*line, column, list, csv/);
  assert.match(unknown.stderr, /nowhere\.sql cannot be read/);
  const url = `https://127.0.0.1:${cluster.portBase}`;
  const password = cluster.file.admin.passwordFile;
  const untrusted = await stockade([
    'shell',
    '--server',
    url,
    '--user',
    'admin',
    '--password-file',
    password,
    'SELECT 1',
  ]);
  assert.equal(untrusted.code, 78);
  assert.match(untrusted.stderr, /is not trusted.*\n.*--ca FILE\. No request was sent/);
  const wrong = join(directory, 'wrong');
  writeFileSync(wrong, 'not the password\n', { mode: 0o600 });
  const refused = await stockade([
    'shell',
    '--server',
    cluster.directory,
    '--password-file',
    wrong,
    'SELECT 1',
  ]);
  assert.equal(refused.code, 3);
  const failed = await stockade([
    'shell',
    '--server',
    'https://127.0.0.1:1',
    '--user',
    'a',
    '--password-file',
    wrong,
    'SELECT 1',
  ]);
  assert.equal(failed.code, 4);
  const plain = await stockade(['shell', '--server', 'http://192.0.2.1:4001', 'SELECT 1']);
  assert.equal(plain.code, 2);
  assert.match(plain.stderr, /not sent over plain HTTP/);
});

test('a backup is a valid, private file that appears only when complete', async () => {
  const file = join(directory, 'backup.sqlite');
  const saved = await stockade(['backup', file, '--server', cluster.directory]);
  assert.equal(saved.code, 0, saved.stderr);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  const hash = /verified: \d+ rows, content hash ([0-9a-f]{64})\n/.exec(saved.stderr);
  const digest = await eventually('the node reports its content hash', async () => {
    const { json } = await cluster.request(0, '/consistency', { body: '' });
    const { content } = json as {
      readonly content?: { readonly nodes: readonly { readonly digest: string }[] } | null;
    };
    return content?.nodes[0]?.digest || undefined;
  });
  assert.equal(hash?.[1], digest);
  const small = `${file}.gz`;
  const compressed = await stockade(['backup', small, '--gzip', '--server', cluster.directory]);
  assert.match(compressed.stderr, new RegExp(`content hash ${hash?.[1]}\n`));
  const restored = await shell([], `.restore ${small}\n`);
  assert.equal(restored.code, 0, restored.stderr);
  const database = new DatabaseSync(file, { readOnly: true });
  assert.deepEqual(
    { ...database.prepare('SELECT text FROM greeting WHERE id = 2').get() },
    { text: "it's me" },
  );
  database.close();
  const badPath = await stockade([
    'backup',
    join(directory, 'no', 'such'),
    '--server',
    cluster.directory,
  ]);
  assert.equal(badPath.code, 1);
  assert.match(badPath.stderr, /ENOENT/);
  const dumped = await stockade([
    'dump',
    '-',
    '--tables',
    'greeting',
    '--server',
    cluster.directory,
  ]);
  assert.equal(dumped.code, 0, dumped.stderr);
  assert.match(dumped.stdout, /^CREATE TABLE greeting/m);
  const text = join(directory, 'dump.sql.gz');
  writeFileSync(text, gzipSync(dumped.stdout));
  const unpacked = await shell([], `.restore ${text}\n`);
  assert.match(unpacked.stderr, /table greeting already exists.*--replace/s);
  const withoutForce = await stockade(['restore', file, '--server', cluster.directory]);
  assert.equal(withoutForce.code, 5);
  assert.match(withoutForce.stderr, /stockade backup before-restore\.sqlite\), then pass --force/);
  const failed = await stockade([
    'backup',
    file,
    '--server',
    cluster.file.nodes[0]?.url ?? '',
    '--ca',
    cluster.file.ca,
  ]);
  assert.equal(failed.code, 3);
  assert.match(
    failed.stderr,
    /Valid credentials are needed .*\n {2}No user was specified: give --user NAME/,
  );
});

test('restore and .restore both report a failed SQL load', async () => {
  const good = join(directory, 'good.sql');
  const bad = join(directory, 'bad.sql');
  const empty = join(directory, 'empty.sqlite');
  writeFileSync(empty, '');
  writeFileSync(good, `CREATE TABLE IF NOT EXISTS fine("error"); SELECT 1 AS "error";`);
  writeFileSync(bad, "INSERT INTO fine VALUES ('x'); INSERT INTO nowhere VALUES (1);");
  const restoreMethods: ((file: string) => ReturnType<typeof stockade>)[] = [
    (file) => stockade(['restore', file, '--force', '--server', cluster.directory]),
    (file) => shell([], `.restore ${file}\n`),
  ];
  for (const restore of restoreMethods) {
    const loaded = await restore(good);
    assert.equal(loaded.code, 0, loaded.stderr);
    const refused = await restore(bad);
    assert.notEqual(refused.code, 0);
    assert.match(refused.stderr, /line 1 of the SQL text: no such table: nowhere/);
    const emptyLoad = await restore(empty);
    assert.notEqual(emptyLoad.code, 0);
    assert.match(emptyLoad.stderr, /empty\.sqlite is empty/);
  }
});

const scriptProgram = '/usr/bin/script';

const openTerminal = (t: TestContext) => {
  const command = [process.execPath, stockadeProgram, 'shell', '--server', cluster.directory];
  const env = { ...process.env, HOME: directory, TERM: 'xterm' };
  const terminal = spawn(scriptProgram, ['-qfec', command.join(' '), '/dev/null'], { env });
  t.after(() => terminal.kill('SIGKILL'));
  let output = '';
  terminal.stdout.on('data', (chunk: Buffer) => {
    output += chunk.toString();
  });
  const waitForOutput = (pattern: RegExp): Promise<boolean> =>
    eventually('the shell prints', () => Promise.resolve(pattern.test(output))).catch(() =>
      assert.fail(`the shell did not print ${pattern} in ${JSON.stringify(output)}`),
    );
  const clearOutput = (): void => {
    output = '';
  };
  return { terminal, waitForOutput, clearOutput, output: () => output };
};

test('the format options of sqlite3 give its output', requires('sqlite3'), async () => {
  const query = "SELECT 1.5 AS a, 'x,y' AS b, NULL AS c";
  for (const line of [
    '-csv',
    '-header -csv',
    '-json',
    '-column',
    '--csv -separator ; -nullvalue N',
  ]) {
    const options = line.split(' ');
    const expected = execFileSync('sqlite3', [...options, ':memory:', query], { encoding: 'utf8' });
    assert.equal((await shell([...options, query])).stdout, expected, line);
  }
});

test('help and exit need no dot, except inside a statement', async () => {
  const { code, stdout } = await shell([], 'help\nSELECT 41 AS\nexit;\nexit\nSELECT 42;\n');
  assert.equal(code, 0);
  assert.match(stdout, /\.tables.*\n41\n$/s);
});

test('the peer CA in --ca leads to the right file', async () => {
  const { stderr } = await shell(['--ca', cluster.file.peerCa, 'SELECT 1']);
  assert.match(stderr, /That is the peer CA.*client-ca\.crt/);
});

test(
  'only a person is told of foreign keys that are not enforced',
  requires(scriptProgram),
  async (t) => {
    const notice = /foreign keys, which this shell does not enforce/;
    const [plain, enforcing] = [openTerminal(t), openTerminal(t)];
    for (const { waitForOutput } of [plain, enforcing]) await waitForOutput(/stockade> /);
    enforcing.terminal.stdin.write(
      'PRAGMA foreign_keys = ON; CREATE TABLE a (x REFERENCES greeting); SELECT 111 * 111;\n',
    );
    await enforcing.waitForOutput(/12321/);
    assert.doesNotMatch(plain.output() + enforcing.output(), notice);
    plain.terminal.stdin.write('CREATE TABLE b (x REFERENCES greeting);\n');
    await plain.waitForOutput(notice);
    await openTerminal(t).waitForOutput(notice);
    assert.equal((await shell(['DROP TABLE a', 'DROP TABLE b'])).stderr, '');
  },
);

test(
  'at a terminal: prompt, completion, continued lines, Ctrl-C, history, Ctrl-D',
  requires(scriptProgram),
  async (t) => {
    const { terminal, waitForOutput, clearOutput, output } = openTerminal(t);
    await waitForOutput(/stockade> /);
    terminal.stdin.write('SELECT count(*) FROM gree\t');
    await waitForOutput(/FROM greeting/);
    terminal.stdin.write('\n');
    await waitForOutput(/ {5}\.\.\.> /);
    clearOutput();
    terminal.stdin.write('\x03');
    await waitForOutput(/stockade> /);
    clearOutput();
    terminal.stdin.write('a line without Enter\x03');
    terminal.stdin.write("SELECT 'two ' ||\n");
    await waitForOutput(/\.\.\.> /);
    terminal.stdin.write("'lines' AS v;\n");
    await waitForOutput(/two lines[\s\S]*stockade> /);
    terminal.stdin.write(".mode list\nSELECT char(27) || '[31m';\n");
    await waitForOutput(/\\u001b\[31m[\s\S]*stockade> /);
    terminal.stdin.write('BEGIN;\n');
    await waitForOutput(/waiting for 5 s, or has been idle for 30 s[\s\S]*stockade\*> /);
    terminal.stdin.write("INSERT OR ROLLBACK INTO greeting VALUES (1, 'again');\n");
    await waitForOutput(/until ROLLBACK[\s\S]*stockade!> /);
    // Ctrl-C does not replace ROLLBACK.
    clearOutput();
    terminal.stdin.write('\x03');
    await waitForOutput(/stockade!> /);
    terminal.stdin.write('ROLLBACK;\n');
    await waitForOutput(/stockade> /);
    // Pasted input stops at its error. Later input runs, even if Ctrl-D follows immediately.
    terminal.stdin.write('SELECT nope; DROP TABLE greeting;\n');
    await waitForOutput(/nothing more is run[\s\S]*stockade> /);
    clearOutput();
    const exited = new Promise<number | null>((resolve) => terminal.once('close', resolve));
    terminal.stdin.write("SELECT 1;\nINSERT INTO greeting(text) VALUES('typed');\n\x04");
    assert.equal(await exited, 0);
    assert.match(output(), /1 row changed/);
    const history = join(directory, '.stockade_history');
    assert.equal(statSync(history).mode & 0o777, 0o600);
    assert.match(readFileSync(history, 'utf8'), /VALUES\('typed'\);\n$/);
    assert.ok(!existsSync(join(directory, 'home')));
  },
);

test(
  'Ctrl-C cancels a read, waits for a write, and skips what follows either',
  requires(scriptProgram),
  async (t) => {
    const { terminal, waitForOutput, clearOutput, output } = openTerminal(t);
    const endless = 'WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x FROM c)';
    const running = async (): Promise<readonly { id: string; state: string }[]> =>
      JSON.parse((await cluster.request(0, '/queries')).text).queries;
    /** Returns the id of the request. */
    const interrupt = async (statement: string, state: string): Promise<string> => {
      terminal.stdin.write(`${endless} ${statement}; DROP TABLE greeting;\n`);
      const { id } = await eventually('the statement runs', async () =>
        (await running()).find((query) => query.state === state),
      );
      clearOutput();
      terminal.stdin.write('\x03');
      return id;
    };
    const kill = (id: string) => cluster.request(0, `/queries/${id}`, { method: 'DELETE' });
    await waitForOutput(/stockade> /);
    await interrupt('SELECT count(*) FROM c', 'reading');
    await waitForOutput(
      /Error: interrupted[\s\S]*nothing more is run after Ctrl-C[\s\S]*stockade> /,
    );
    await eventually('the read ends', async () => (await running()).length === 0);

    const write = await interrupt('DELETE FROM greeting WHERE 0 IN c', 'executing');
    await waitForOutput(/Still running/);
    assert.doesNotMatch(output(), /stockade> /);
    await kill(write);
    await waitForOutput(/nothing more is run after Ctrl-C[\s\S]*stockade> /);

    const abandoned = await interrupt('DELETE FROM greeting WHERE 2 IN c', 'executing');
    await waitForOutput(/Still running/);
    const exited = once(terminal, 'close');
    terminal.stdin.write('\x03');
    assert.deepEqual(await exited, [1, null]);
    await kill(abandoned);
    assert.deepEqual(await cluster.query(0, 'SELECT text FROM greeting WHERE id = 1'), [['hello']]);
  },
);

test('the directory of a node of a local cluster needs no credentials', async () => {
  const server = join(cluster.directory, 'n1');
  const { stdout, stderr } = await stockade(['shell', '--server', server, 'SELECT 6 * 7']);
  assert.match(stdout, /42/, stderr);
});

test("a client certificate is not accompanied by the administrator's password", async () => {
  const file = join(directory, 'credential');
  const read = (name: string) => readFileSync(cluster.node(0).pathOf('certs', name), 'utf8');
  writeFileSync(file, read('https.crt') + read('https.key'), { mode: 0o600 });
  const server = cluster.directory;
  assert.ok((await resolveConnection({ server })).authorization);
  const connection = await resolveConnection({ server, certificate: file, key: file });
  assert.equal(connection.authorization, undefined);
});

// This test must be last, because it replaces the database.
test('a dump with a very long row adds to the database, or replaces it with --replace', async () => {
  const row = `INSERT INTO big VALUES(9007199254740993,X'${'AB'.repeat(600_000)}');`;
  const start = `BEGIN;\nCREATE TABLE big(id INTEGER PRIMARY KEY, b);\n${row}\n`;
  const [truncated, complete] = [join(directory, 'cut.sql'), join(directory, 'large.sql.gz')];
  writeFileSync(truncated, start);
  writeFileSync(complete, gzipSync(`${start}COMMIT;\n`));
  const asText = await cluster.request(0, '/db/load', { body: `${start}COMMIT;` });
  assert.equal(asText.status, 200, asText.text);
  assert.deepEqual(await cluster.query(0, 'SELECT length(b) FROM big'), [[600_000]]);
  await cluster.execute(0, ['DROP TABLE big']);
  const targetArgs = ['--force', '--server', cluster.directory];
  const refused = await stockade(['import', '--database', truncated, ...targetArgs]);
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /line \d of the SQL text: .*truncated/);
  const result = await shell([], `.bail off\n.restore ${complete}\n.tables\n`);
  assert.match(result.stdout, /big.*greeting/s);
  const restored = await stockade(['restore', complete, '--replace', ...targetArgs]);
  assert.equal(restored.code, 0, restored.stderr);
  const found = await shell(['--mode', 'csv'], 'SELECT id, length(b) AS n FROM big;\n.tables\n');
  assert.equal(found.stdout, 'id,n\r\n9007199254740993,600000\r\nbig\n');
});
