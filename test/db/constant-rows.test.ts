// Rows of constants that have one form are judged once in a request, and as each would be alone.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { judgeAlikeOnce } from '#db/constant-rows.ts';
import { nothing } from '#db/joined-verdicts.ts';
import { takeSentApart } from '#db/statement-text.ts';
import { execute, readerIn, temporaryFolder, verdict, writerIn } from './support.ts';

const schema = [
  'CREATE TABLE plain(a, b)',
  'CREATE TABLE keyed(a INTEGER PRIMARY KEY AUTOINCREMENT, b TEXT UNIQUE NOT NULL)',
  'CREATE TABLE child(a REFERENCES keyed, b CHECK (b > 0))',
  'CREATE TABLE clustered(a INT PRIMARY KEY, b TEXT) WITHOUT ROWID, STRICT',
  'CREATE TABLE made(a, b, c AS (zeroblob(a)) STORED)',
  'CREATE TABLE fired(a, b)',
  'CREATE TRIGGER fires AFTER INSERT ON fired BEGIN INSERT INTO plain VALUES (new.a, new.b); END',
  'CREATE VIRTUAL TABLE ft USING fts5(a, b)',
];

const targets = ['plain', 'keyed', 'child', 'clustered', 'made', 'fired', 'ft', 'ft(ft, rank)'];

const constants = [
  ...['1', '-1', '2000000000', '9223372036854775807', '1.5e300', '0x10', '0x11111111111111111'],
  ...['NULL', "x'00ff'", "x'01'", "''''", "'a'", "'é'", "'😀'", "'merge'", "'rebuild'", "'from'"],
  ...["'sqlite_sequence'", "'fifteen letters'", "'form'"],
  ...["'a || b'", "'_stockade_'", "-'a'", '"a"', 'random()', '?', '1 2'],
];

test('among rows of its form each has the verdict that it has alone', (t) => {
  const folder = temporaryFolder(t);
  execute(writerIn(t, folder), schema);
  const reader = readerIn(t, folder);
  const constant = fc.constantFrom(...constants);
  const rows = fc.array(fc.tuple(constant, constant), { minLength: 60, maxLength: 60 });
  fc.assert(
    fc.property(fc.constantFrom(...targets, 'missing'), rows, (target, values) => {
      const texts = values.map((row) => `INSERT INTO ${target} VALUES(${row.join(', ')})`);
      const alone = texts.map((text) => verdict(reader, text));
      assert.deepEqual(reader.judge({ texts }).verdicts, alone);
    }),
    { numRuns: 40 },
  );
});

test('a row whose strings the guard takes for names passes nothing on', (t) => {
  const folder = temporaryFolder(t);
  execute(writerIn(t, folder), schema);
  const reader = readerIn(t, folder);
  const plain = "INSERT INTO keyed VALUES('form', 'fifteen letters')";
  const texts = ["INSERT INTO keyed VALUES('from', 'sqlite_sequence')", ...Array(9).fill(plain)];
  assert.deepEqual(reader.judge({ texts }).verdicts[1], verdict(reader, plain));
});

test('a row behind a new trigger is judged with it', (t) => {
  const folder = temporaryFolder(t);
  execute(writerIn(t, folder), schema);
  const rows = Array.from({ length: 10 }, (_, at) => `INSERT INTO plain VALUES(${at}, 0)`);
  const trigger = 'CREATE TRIGGER later AFTER INSERT ON plain BEGIN DELETE FROM child; END';
  const { verdicts } = readerIn(t, folder).judge({ texts: [...rows, trigger, ...rows] });
  const writes = verdicts.map((one) => (one.kind === 'allowed' ? one.writes : []));
  assert.deepEqual([writes[9], writes[11]], [['plain'], ['plain', 'child']]);
});

test('a thousand rows of one form are judged once, unless their table computes', () => {
  const rows = Array.from({ length: 1000 }, (_, at) => `INSERT INTO t VALUES(${at}, NULL)`);
  const judgedWith = (opcode: string): number => {
    let judged = 0;
    const judge = () => {
      judged += 1;
      return nothing;
    };
    const program = [{ address: 0, opcode, p1: 0, p2: 0, p3: 0, p4: '', p5: 0 }];
    judgeAlikeOnce(rows.map(takeSentApart), judge, () => program);
    return judged;
  };
  assert.deepEqual(['Insert', 'PureFunc', 'Program'].map(judgedWith), [1, 1000, 1000]);
});
