// Writes that never end or run long are refused before the log, and nobody else notices much.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, eventually } from './cluster.ts';

const json = JSON.stringify;

test('PILL-01 a write that may take long is tried out: in time it is done, too long it is refused', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE numbers (n INTEGER PRIMARY KEY)',
    'CREATE TABLE copies (n)',
  ]);
  const rows = Array.from({ length: 3000 }, (_, at) => `(${at})`).join(',');
  await cluster.execute(0, [`INSERT INTO numbers VALUES ${rows}`]);

  // 9 million steps at most by its bound: not small, but quick.
  const quick =
    'INSERT INTO copies SELECT a.n FROM numbers a, numbers b WHERE a.n < 50 AND a.n + b.n = 60';
  // What counts is the time that passes: a writer that stood still is taken for a slow one.
  const done = await eventually('it is done in time', async () => {
    const answer = await cluster.ask(0, '/db/execute', { body: json([quick]) });
    return answer.text.includes('"code":"statement_too_expensive"') ? undefined : answer;
  });
  assert.equal(done.status, 200, done.text);
  assert.match(done.text, /"rows_affected":50/);

  // 27 thousand million steps.
  const slow =
    'INSERT INTO copies SELECT a.n FROM numbers a, numbers b, numbers c WHERE a.n + b.n + c.n = -1';
  const refused = await cluster.ask(0, '/db/execute', { body: json([slow]) });
  assert.ok(refused.status >= 400, refused.text);
  assert.match(refused.text, /"code":"statement_too_expensive"/);
  assert.match(refused.text, /"applied":"no"/);

  // The writer that was killed is replaced, the data is as it was, the user waits for the next one.
  await cluster.execute(0, ['INSERT INTO copies VALUES (-1)']);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM copies', 'strong'), [[51]]);
  await eventually('the next one is refused untried', async () => {
    const again = await cluster.ask(0, '/db/execute', { body: json([quick]) });
    if (/the next may be tried in \d+ s/.test(again.text)) return true;
    // The wait was over before this was sent. The next one is twice as long.
    await cluster.ask(0, '/db/execute', { body: json([slow]) });
    return false;
  });
});

test('whoever has written a value that is slow to work on has the next bulk on it tried out', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE t (id INTEGER PRIMARY KEY, a, n)',
    `INSERT INTO t VALUES (1, '${'a'.repeat(500_000)}', 0), (2, 'short', 0)`,
  ]);
  const tried = async (): Promise<number> => {
    const { text } = await cluster.ask(0, '/metrics');
    const found = [...text.matchAll(/^stockade_rehearsals_total\{.*\} (\d+)$/gm)];
    return found.reduce((sum, [, count]) => sum + Number(count), 0);
  };
  const bulk = Array.from({ length: 500 }, () => 'UPDATE t SET n = n + 1 WHERE id = 2');
  await cluster.execute(0, bulk);
  assert.equal(await tried(), 0);
  // Twice as long each time, in a request of its own: no verdict knows of it. From which length on
  // it is slow is this machine's affair; far beyond that the doubling itself would be tried out.
  while ((await tried()) === 0) {
    await cluster.execute(0, ['UPDATE t SET a = a || a WHERE id = 1']);
    const { text } = await cluster.ask(0, '/db/execute', { body: json(bulk) });
    // A writer that stood still is taken for a slow one.
    assert.match(text, /"rows_affected":1|"code":"statement_too_expensive"/);
  }
  assert.equal(await tried(), 1);
  // Rows that are sent are as long as they are.
  await cluster.execute(0, ['INSERT INTO t (n) VALUES (1)']);
  assert.equal(await tried(), 1);
});

test('a write that stops the writer by chance, or by the rows of another, never reaches the log', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE n (id INTEGER PRIMARY KEY AUTOINCREMENT, u NOT NULL)',
    'CREATE TABLE t (a); CREATE TABLE filled (a)',
    // One time in four SQLite says that the disk is full.
    `CREATE TRIGGER draws AFTER INSERT ON t BEGIN
      INSERT OR IGNORE INTO n VALUES (iif(random() > 0, 9223372036854775807, 1), NULL);
      INSERT INTO n (u) VALUES (1); END`,
  ]);
  const send = async (text: string): Promise<string> =>
    (await cluster.ask(0, '/db/execute', { body: json([text]) })).text;
  const answers: string[] = [];
  for (let round = 0; round < 10; round += 1) {
    const sent = Array.from({ length: 10 }, () => send('INSERT INTO t VALUES (1)'));
    answers.push(...(await Promise.all(sent)));
  }
  for (const text of answers) assert.match(text, /rows_affected|exhausted|too_expensive/);
  assert.ok(answers.some((text) => text.includes('SQLITE_FULL')));
  // The second is judged while the table is empty.
  const raced = await Promise.all([
    send(`INSERT INTO filled SELECT value FROM json_each('[${'1,'.repeat(3000)}1]')`),
    send('DELETE FROM t WHERE (SELECT sum(a.a + b.a + c.a) < 0 FROM filled a, filled b, filled c)'),
  ]);
  for (const text of raced) assert.match(text, /"results"|too_expensive/);
  const done = answers.filter((text) => text.includes('rows_affected')).length;
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t', 'strong'), [[done]]);
});
