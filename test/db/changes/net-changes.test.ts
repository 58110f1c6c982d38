// Compares captured events with table differences, on random logs over hostile schemas.
// STOCKADE_CHANGE_SEEDS=2000 runs more logs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openWriter } from '#db/writer/open-writer.ts';
import { authorizeLog } from '#test/db/invariance/authorized-log.ts';
import { drawFrom } from '../invariance/draw.ts';
import { drawLog } from '../invariance/hostile-log.ts';
import { captureSettings, effects, temporaryDirectory } from '../support.ts';
import { storedEvents } from './events.ts';
import { eventsBetween, isComparable, tablesIn } from './net-changes.ts';

const seeds = Number(process.env['STOCKADE_CHANGE_SEEDS'] ?? 12);

interface ParsedEvent {
  readonly table: string;
  /** The table has rowids. */
  readonly hasRowid: boolean;
  readonly id: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
}

const parse = (text: string): ParsedEvent => {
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
  return { table, hasRowid: rowid !== undefined, id: rowid ?? key, before, after };
};

/** Combines several events for one row into their net change. */
const netChanges = (texts: readonly string[]): readonly string[] => {
  const rows = new Map<string, ParsedEvent>();
  for (const event of texts.map(parse)) {
    const key = `${event.table} ${event.id}`;
    const previous = rows.get(key);
    if (previous !== undefined)
      assert.equal(
        event.before,
        previous.after,
        'each change starts from the result of the previous one',
      );
    rows.set(key, previous === undefined ? event : { ...event, before: previous.before });
  }
  return [...rows.values()]
    .filter(({ before, after }) => before !== after)
    .map(({ table, hasRowid, id, before, after }) => {
      const op = before === undefined ? 'INSERT' : after === undefined ? 'DELETE' : 'UPDATE';
      const ids = [
        ...(after === undefined || !hasRowid ? [] : [`,"new_row_id":${id}`]),
        ...(before === undefined || !hasRowid ? [] : [`,"old_row_id":${id}`]),
        ...(before === undefined ? [] : [`,"before":${before}`]),
      ].join('');
      return `{"op":"${op}","table":"${table}"${ids}${after === undefined ? '' : `,"after":${after}`}}`;
    })
    .toSorted();
};

/** Checks the events of each entry in the log for `seed`, and returns their total number. */
const compare = (parent: string, seed: number): number => {
  const { foreignKeys, entries } = authorizeLog(
    `${parent}/authorized${seed}`,
    drawLog(drawFrom(seed)),
  );
  const directory = `${parent}/${seed}`;
  const writer = openWriter({
    dataDirectory: directory,
    foreignKeys,
    changes: captureSettings,
    ...effects,
  });
  let events = 0;
  try {
    let before = tablesIn(directory);
    for (const entry of entries) {
      const countBefore = storedEvents(directory).length;
      writer.apply([entry]);
      const after = tablesIn(directory);
      const newEvents = storedEvents(directory)
        .slice(countBefore)
        .filter(({ table }) => isComparable(table, before, after))
        .map(({ text }) => text);
      events += newEvents.length;
      assert.deepEqual(
        netChanges(newEvents),
        eventsBetween(before, after),
        `seed ${seed}, ${entry.index}`,
      );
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
