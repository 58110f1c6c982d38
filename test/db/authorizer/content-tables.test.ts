// Table access through full-text indexes with external content.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { authorizeText, readerWith } from '#test/db/support.ts';

test('reading a full-text index counts as reading its content table or view', (t) => {
  const reader = readerWith(t, [
    'CREATE TABLE secret(id INTEGER PRIMARY KEY, text)',
    'CREATE VIEW "some view" AS SELECT id, text FROM secret',
    'CREATE TABLE content(content)',
    "CREATE VIRTUAL TABLE plain USING fts5(content, tokenize='porter')",
    "CREATE VIRTUAL TABLE none USING fts5(text, content='')",
    "CREATE VIRTUAL TABLE ft USING fts5(text, content='Secret', content_rowid='id')",
    'CREATE VIRTUAL TABLE bare USING fts5(text, content=secret, content_rowid=id)',
    'CREATE VIRTUAL TABLE seen USING FTS5(text, Content = "some view", content_rowid=id)',
    // FTS5 accepts a prefix of the option name.
    'CREATE VIRTUAL TABLE short USING fts5(text, c=secret, content_rowid=id)',
    'CREATE VIEW over AS SELECT text FROM ft',
  ]);
  const reads = (text: string): readonly string[] => {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'allowed', `${text}: ${JSON.stringify(result)}`);
    return result.reads.map((name) => name.toLowerCase());
  };
  for (const text of [
    'SELECT text FROM ft',
    'SELECT rowid FROM FT WHERE ft MATCH ?',
    'SELECT count(*) FROM ft',
    "SELECT highlight(ft, 0, '<', '>') FROM ft",
    'SELECT * FROM bare',
    'SELECT * FROM short',
    'SELECT * FROM seen',
    'SELECT * FROM over',
    'INSERT INTO content SELECT text FROM ft',
    "INSERT INTO ft(ft) VALUES ('rebuild')",
    'DELETE FROM bare WHERE rowid = 1',
  ]) {
    assert.ok(reads(text).includes('secret'), text);
  }
  assert.ok(reads('SELECT * FROM seen').includes('some view'));
  for (const text of [
    'SELECT * FROM plain',
    'SELECT * FROM none',
    'SELECT * FROM content',
    'INSERT INTO plain VALUES (1)',
  ]) {
    assert.ok(!reads(text).includes('secret'), text);
  }
});
