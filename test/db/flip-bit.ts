// Damages a database file as a failing disk does.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import Database from 'better-sqlite3';

/** Flips the lowest bit of the last byte of `text`, in a table or index that has one page. */
export const flipBit = (path: string, object: string, text: string): void => {
  const database = new Database(path);
  const root = database.prepare('SELECT rootpage FROM sqlite_schema WHERE name = ?').pluck();
  const pageBytes = Number(database.pragma('page_size', { simple: true }));
  const start = (Number(root.get(object)) - 1) * pageBytes;
  database.pragma('wal_checkpoint(TRUNCATE)');
  database.close();
  const bytes = readFileSync(path);
  const page = bytes.subarray(start, start + pageBytes);
  assert.ok(page.includes(text), `${object} has ${text}`);
  const at = page.lastIndexOf(text) + text.length - 1;
  page.writeUInt8(page.readUInt8(at) ^ 1, at);
  writeFileSync(path, bytes);
};
