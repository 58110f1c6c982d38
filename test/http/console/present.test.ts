// How the console formats responses.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addToHistory, readHistory } from '#http/console/history.js';
import {
  areReads,
  cellOf,
  charactersShownMax,
  dataPath,
  formatError,
  formatTimestamp,
  kindOfFile,
  nodeViews,
  octetsShownMax,
  quoteName,
  resultsView,
  rowsShownMax,
} from '#http/console/present.js';

const resultsOf = (results: string) => resultsView({ status: 200, text: `{"results":${results}}` });

test('NULL, numbers, booleans, text and BLOBs are distinguished', () => {
  assert.deepEqual(cellOf(null), { kind: 'null', text: 'NULL' });
  assert.deepEqual(cellOf('NULL'), { kind: 'text', text: 'NULL' });
  assert.deepEqual(cellOf(5), { kind: 'number', text: '5' });
  assert.deepEqual(cellOf(true), { kind: 'boolean', text: 'true' });
  assert.deepEqual(cellOf([0, 10, 255]), { kind: 'blob', text: "X'000aff'", note: '3 bytes' });
  assert.deepEqual(cellOf([]), { kind: 'blob', text: "X''", note: '0 bytes' });
  assert.deepEqual(cellOf("X'00'"), { kind: 'text', text: "X'00'" });
});

test('long BLOBs and text are truncated and show their length, and the full text is kept', () => {
  const blob = cellOf(Array.from({ length: octetsShownMax + 1 }, () => 1));
  assert.match(blob.text, /01…'$/);
  assert.equal(blob.note, `${octetsShownMax + 1} bytes`);
  const text = `${'x'.repeat(charactersShownMax - 1)}\u{1f600}tail`;
  const cell = cellOf(text);
  assert.equal(cell.text, `${'x'.repeat(charactersShownMax - 1)}…`);
  assert.equal(cell.fullText, text);
});

test('rows beyond the display limit are counted in the note', () => {
  const rows = JSON.stringify(Array.from({ length: rowsShownMax + 1 }, (_, at) => [at]));
  const { views } = resultsOf(`[{"columns":["a"],"types":["integer"],"values":${rows}}]`);
  const [view] = views;
  assert.ok(view?.kind === 'rows');
  assert.equal(view.rows.length, rowsShownMax);
  assert.match(view.note, /^the first 500 of 501 rows/);
});

test('a result preserves 64-bit integers and duplicate column names', () => {
  const { views } = resultsOf(
    '[{"columns":["a","a"],"types":["integer",""],"values":[[9223372036854775807,1.0]],"time":0.0005}]',
  );
  const [view] = views;
  assert.ok(view?.kind === 'rows');
  assert.deepEqual(view.columns, ['a', 'a']);
  assert.deepEqual(
    view.rows[0]?.map(({ text }) => text),
    ['9223372036854775807', '1.0'],
  );
  assert.equal(view.note, '1 row, 0.5 ms');
});

test('each write shows its changes, and each failed statement its error', () => {
  const { views, fault } = resultsOf(
    '[{"last_insert_id":9223372036854775807,"rows_affected":2},{"error":"no such table: x"},{}]',
  );
  assert.deepEqual(views, [
    { kind: 'done', note: 'done: 2 rows changed, last insert id 9223372036854775807' },
    { kind: 'error', text: 'no such table: x' },
    { kind: 'done', note: 'done: no row changed' },
  ]);
  assert.equal(fault, '');
});

test('an error shows its message, code, request id and whether it was applied', () => {
  const body = { error: 'This user lacks it', code: 'permission_denied', requestId: 'a-1' };
  const text = JSON.stringify({ ...body, applied: 'no' });
  assert.equal(
    formatError({ status: 403, text }),
    'This user lacks it. Nothing was changed. (permission_denied, status 403, request a-1)',
  );
  const unknown = formatError({ status: 503, text: '{"error":"gone","applied":"unknown"}' });
  assert.match(unknown, /check before you retry/);
  assert.match(formatError({ status: 502, text: '<html>' }), /<html>.*status 502/);
  assert.match(formatError({ status: 500, text: '' }), /no details/);
});

test('an applied write without a result is explained', () => {
  const { views, fault } = resultsView({
    status: 200,
    text: '{"results":[],"error":"too large","code":"result_too_large","requestId":"a","applied":"yes"}',
  });
  assert.deepEqual(views, []);
  assert.match(fault, /too large\. The change was made\./);
});

test('the endpoint is chosen by permissions', () => {
  assert.equal(dataPath(['all']), '/db/request');
  assert.equal(dataPath(['query', 'execute', 'ui']), '/db/request');
  assert.equal(dataPath(['query']), '/db/query');
  assert.equal(dataPath(['execute']), '/db/execute');
  assert.equal(dataPath(['ui']), undefined);
});

test('identifiers are quoted, and files are classified by their first bytes', () => {
  assert.equal(quoteName('a"b'), '"a""b"');
  assert.equal(kindOfFile(Buffer.from('SQLite format 3\0')), 'database');
  assert.equal(kindOfFile(Buffer.from('SELECT 1')), 'sql');
  assert.equal(kindOfFile(Buffer.alloc(0)), 'sql');
});

test('lag is measured against the leader, and is unknown without a report', () => {
  const nodes = {
    nodes: [
      {
        id: 'n1',
        leader: true,
        voter: true,
        reachable: true,
        api_addr: 'https://a:1',
        version: '1',
      },
      {
        id: 'n2',
        leader: false,
        voter: true,
        reachable: true,
        api_addr: 'https://b:1',
        version: '1',
      },
      { id: 'n3', leader: false, voter: false, reachable: false, error: 'no response' },
    ],
  };
  const outcomes = {
    nodes: [
      { id: 'n1', applied_index: 10 },
      { id: 'n2', applied_index: 9 },
      { id: 'n3', applied_index: null },
    ],
  };
  const shown = nodeViews(nodes, { leader: 'n1', outcomes }).map(({ name, role, lag, version }) => [
    name,
    role,
    lag,
    version,
  ]);
  assert.deepEqual(shown, [
    ['n1', 'leader', 'none', '1'],
    ['n2', 'follower', '1 entry behind', '1'],
    ['n3', 'read replica', 'not known', 'no response'],
  ]);
  assert.deepEqual(
    nodeViews(nodes, undefined).map(({ lag }) => lag),
    ['not known', 'not known', 'not known'],
  );
});

/** A session storage that holds one value. */
const storage = (text: string | null = null) => ({
  text,
  getItem() {
    return this.text;
  },
  setItem(_key: string, value: string) {
    this.text = value;
  },
});

test('the history is bounded, newest first, has no duplicates and tolerates corrupt storage', () => {
  const session = storage();
  for (let at = 0; at < 60; at++) addToHistory(session, `SELECT ${at}`);
  addToHistory(session, 'SELECT 30');
  addToHistory(session, 'x'.repeat(20_001));
  const texts = readHistory(session);
  assert.equal(texts.length, 50);
  assert.deepEqual(texts.slice(0, 2), ['SELECT 30', 'SELECT 59']);
  assert.equal(texts.filter((text) => text === 'SELECT 30').length, 1);
  for (const nonsense of ['{', '{}', '"a"', 'null']) {
    assert.deepEqual(readHistory(storage(nonsense)), []);
  }
  const full = {
    ...storage(),
    setItem: () => {
      throw new Error('full');
    },
  };
  addToHistory(full, 'SELECT 1');
});

test('only statements that are certainly reads count as reads', () => {
  assert.ok(areReads(['SELECT 1', 'values (1)', 'EXPLAIN DELETE FROM t']));
  for (const text of ['INSERT INTO t SELECT 1', 'WITH x AS (SELECT 1) DELETE FROM t', 'SELECTED']) {
    assert.ok(!areReads(['SELECT 1', text]), text);
  }
});

test('times are shown to the minute, and other values unchanged', () => {
  assert.equal(formatTimestamp('2027-11-23T13:54:21.000Z'), '2027-11-23 13:54 UTC');
  assert.equal(formatTimestamp('never'), 'never');
});
