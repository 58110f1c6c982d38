// Compares captured events with table differences, on random logs over hostile schemas.
// STOCKADE_CHANGE_SEEDS=2000 runs more logs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openWriter } from '#db/writer/open-writer.ts';
import { authorizeLog } from '#test/db/invariance/authorized-log.ts';
import { drawFrom } from '../invariance/draw.ts';
import { drawLog } from '../invariance/hostile-log.ts';
import { capturing, effects, temporaryDirectory } from '../support.ts';
import { storedEvents } from './events.ts';
import { eventsBetween, isComparable, tablesIn } from './net-changes.ts';

const seeds = Number(process.env['STOCKADE_CHANGE_SEEDS'] ?? 12);

interface Parsed {
  readonly table: string;
  /** The table has rowids. */
  readonly numbered: boolean;
  readonly id: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
}

const parse = (text: string): Parsed => {
  const table = /"table":"([^"]*)"/.exec(text)?.[1] ?? '';
  const head = text.search(/,"(?:before|after)":/);
  const rowid = /"(?:new|old)_row_id":(-?\d+)/.exec(text.slice(0, head))?.[1];
  const key = /"id":("(?:[^"\\]|\\.)*"|[^,}]*)/.exec(text)?.[1] ?? '';
  const split = text.indexOf('},"after":', head);
  const inserted = text.startsWith(',"after":', head);
  const before = inserted ? undefined : text.slice(head + 10, split < 0 ? -1 : split + 1);
  const after = inserted
    ? text.slice(head + 9, -1)
    : split < 0
      ? undefined
      : text.slice(split + 10, -1);
  return { table, numbered: rowid !== undefined, id: rowid ?? key, before, after };
};

/** Combines several events for one row into their net change. */
const net = (texts: readonly string[]): readonly string[] => {
  const rows = new Map<string, Parsed>();
  for (const event of texts.map(parse)) {
    const key = `${event.table} ${event.id}`;
    const known = rows.get(key);
    if (known !== undefined)
      assert.equal(
        event.before,
        known.after,
        'each change starts from the result of the previous one',
      );
    rows.set(key, known === undefined ? event : { ...event, before: known.before });
  }
  return [...rows.values()]
    .filter(({ before, after }) => before !== after)
    .map(({ table, numbered, id, before, after }) => {
      const op = before === undefined ? 'INSERT' : after === undefined ? 'DELETE' : 'UPDATE';
      const ids = [
        ...(after === undefined || !numbered ? [] : [`,"new_row_id":${id}`]),
        ...(before === undefined || !numbered ? [] : [`,"old_row_id":${id}`]),
        ...(before === undefined ? [] : [`,"before":${before}`]),
      ].join('');
      return `{"op":"${op}","table":"${table}"${ids}${after === undefined ? '' : `,"after":${after}`}}`;
    })
    .toSorted();
};

/** Events per entry of a log, and how many entries differ from what they should be. */
const compare = (parent: string, seed: number): number => {
  const { foreignKeys, entries } = authorizeLog(
    `${parent}/authorized${seed}`,
    drawLog(drawFrom(seed)),
  );
  const directory = `${parent}/${seed}`;
  const writer = openWriter({
    dataDirectory: directory,
    foreignKeys,
    changes: capturing,
    ...effects,
  });
  let events = 0;
  try {
    let before = tablesIn(directory);
    for (const entry of entries) {
      const known = storedEvents(directory).length;
      writer.apply([entry]);
      const after = tablesIn(directory);
      const found = storedEvents(directory)
        .slice(known)
        .filter(({ table }) => isComparable(table, before, after))
        .map(({ text }) => text);
      events += found.length;
      assert.deepEqual(net(found), eventsBetween(before, after), `seed ${seed}, ${entry.index}`);
      before = after;
    }
  } finally {
    writer.close();
  }
  return events;
};

test('the events of an entry equal the difference between the tables before and after it', (t) => {
  const parent = temporaryDirectory(t);
  let events = 0;
  for (let seed = 40_001; seed < 40_001 + seeds; seed++) events += compare(parent, seed);
  assert.ok(events > seeds * 10, `${events} events`);
  t.diagnostic(`${events} events of ${seeds} logs`);
});
