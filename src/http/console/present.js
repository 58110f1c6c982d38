// Converts server responses into display text, without touching the DOM.
import { NumberText, parseExactJson } from './exact-json.js';

/** The most rows shown per result. */
export const rowsShownMax = 500;
/** Longer values are truncated until clicked. */
export const charactersShownMax = 300;
/** The maximum number of BLOB bytes shown. */
export const octetsShownMax = 64;

/** @typedef {'null' | 'number' | 'boolean' | 'text' | 'blob'} CellKind */
/** @typedef {{ kind: CellKind, text: string, fullText?: string, note?: string }} Cell */
/**
 * @typedef {{ kind: 'rows', columns: string[], types: string[], rows: Cell[][], note: string }
 *   | { kind: 'done', note: string }
 *   | { kind: 'error', text: string }} ResultView
 */
/** @typedef {{ status: number, text: string }} ApiResponse */

/**
 * @param {unknown} value
 * @returns {value is Record<string, unknown>}
 */
const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value);

/**
 * @param {unknown} value
 * @returns {unknown[]}
 */
export const listOf = (value) => (Array.isArray(value) ? value : []);

/**
 * The value if it is an object, otherwise an empty object.
 *
 * @param {unknown} value
 * @returns {Record<string, unknown>}
 */
export const objectOf = (value) => (isObject(value) ? value : {});

/**
 * A scalar as text; empty for other values.
 *
 * @param {unknown} value
 * @returns {string}
 */
export const textOf = (value) => {
  if (typeof value === 'string') return value;
  if (value instanceof NumberText) return value.text;
  return typeof value === 'number' || typeof value === 'boolean' ? String(value) : '';
};

/**
 * @param {number} count
 * @param {string} noun
 * @returns {string}
 */
const pluralize = (count, noun) => `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;

/**
 * @param {unknown[]} octets
 * @returns {Cell}
 */
const blobCell = (octets) => {
  const shown = octets.slice(0, octetsShownMax);
  const digits = shown.map((octet) => Number(octet).toString(16).padStart(2, '0')).join('');
  const ellipsis = octets.length > shown.length ? '…' : '';
  return { kind: 'blob', text: `X'${digits}${ellipsis}'`, note: pluralize(octets.length, 'byte') };
};

/**
 * A value of a row. BLOBs arrive as arrays of octets (`blob_array`), so no text looks like one.
 *
 * @param {unknown} value
 * @returns {Cell}
 */
export const cellOf = (value) => {
  if (value === null || value === undefined) return { kind: 'null', text: 'NULL' };
  if (Array.isArray(value)) return blobCell(value);
  if (typeof value === 'boolean') return { kind: 'boolean', text: textOf(value) };
  if (typeof value !== 'string') return { kind: 'number', text: textOf(value) };
  if (value.length <= charactersShownMax) return { kind: 'text', text: value };
  // Do not split a surrogate pair.
  const text = `${value.slice(0, charactersShownMax).replace(/[\uD800-\uDBFF]$/u, '')}…`;
  return { kind: 'text', text, fullText: value, note: pluralize(value.length, 'character') };
};

/**
 * @param {unknown} seconds
 * @returns {string}
 */
export const formatSeconds = (seconds) =>
  typeof seconds === 'number' || seconds instanceof NumberText
    ? `${(Number(String(seconds)) * 1000).toFixed(1)} ms`
    : '';

/**
 * One entry of `results`.
 *
 * @param {unknown} result
 * @param {number} rowsMax
 * @returns {ResultView}
 */
export const resultView = (result, rowsMax = rowsShownMax) => {
  const { error, columns, types, values, rows_affected, last_insert_id, time } = objectOf(result);
  if (typeof error === 'string') return { kind: 'error', text: error };
  const duration = formatSeconds(time);
  const durationSuffix = duration === '' ? '' : `, ${duration}`;
  if (!Array.isArray(columns)) {
    const id = last_insert_id === undefined ? '' : `, last insert id ${textOf(last_insert_id)}`;
    const count = Number(textOf(rows_affected));
    const changed = count === 0 ? 'no row' : pluralize(count, 'row');
    return { kind: 'done', note: `done: ${changed} changed${id}${durationSuffix}` };
  }
  const allRows = listOf(values);
  const shown = allRows.slice(0, rowsMax);
  const prefix = allRows.length > shown.length ? `the first ${shown.length} of ` : '';
  return {
    kind: 'rows',
    columns: columns.map(textOf),
    types: listOf(types).map(textOf),
    rows: shown.map((row) => listOf(row).map(cellOf)),
    note: `${prefix}${pluralize(allRows.length, 'row')}${prefix === '' ? '' : ' shown'}${durationSuffix}`,
  };
};

/**
 * Formats an ISO 8601 UTC time to the minute.
 *
 * @param {unknown} timestamp
 * @returns {string}
 */
export const formatTimestamp = (timestamp) => {
  const [, day, minute] = /^(\d{4}-\d\d-\d\d)T(\d\d:\d\d)/.exec(textOf(timestamp)) ?? [];
  return day === undefined ? textOf(timestamp) : `${day} ${minute} UTC`;
};

/** @type {Readonly<Record<string, string>>} */
const appliedMessages = {
  no: 'Nothing was changed.',
  yes: 'The change was made.',
  unknown: 'The outcome is not known: check before you retry.',
};

/**
 * Formats an error response.
 *
 * @param {ApiResponse} response
 * @returns {string}
 */
export const formatError = ({ status, text }) => {
  let body;
  try {
    body = objectOf(JSON.parse(text));
  } catch {
    body = {};
  }
  const message = textOf(body['error']) || text.trim() || 'The server gave no details.';
  const sentence = /[.!?]$/.test(message) ? message : `${message}.`;
  const applied = appliedMessages[textOf(body['applied'])] ?? '';
  const code = textOf(body['code']);
  const id = textOf(body['requestId']);
  const trace = [code, `status ${status}`, id === '' ? '' : `request ${id}`].filter(Boolean);
  return [sentence, applied, `(${trace.join(', ')})`].filter(Boolean).join(' ');
};

/**
 * Converts the response to a data request into result views and a request-level error.
 *
 * @param {ApiResponse} response
 * @param {number} rowsMax per result
 * @returns {{ views: ResultView[], fault: string, time: string }}
 */
export const resultsView = (response, rowsMax = rowsShownMax) => {
  if (response.status !== 200) return { views: [], fault: formatError(response), time: '' };
  const body = objectOf(parseExactJson(response.text));
  return {
    views: listOf(body['results']).map((result) => resultView(result, rowsMax)),
    fault: typeof body['error'] === 'string' ? formatError(response) : '',
    time: formatSeconds(body['time']),
  };
};

/**
 * Whether `permissions` grant the named permission.
 *
 * @param {readonly string[]} permissions
 * @param {string} name
 * @returns {boolean}
 */
export const may = (permissions, name) => permissions.includes(name) || permissions.includes('all');

/**
 * The route to which this user may send statements, if any.
 *
 * @param {readonly string[]} permissions
 * @returns {'/db/request' | '/db/query' | '/db/execute' | undefined}
 */
export const dataPath = (permissions) => {
  const reads = may(permissions, 'query');
  const writes = may(permissions, 'execute');
  if (reads) return writes ? '/db/request' : '/db/query';
  return writes ? '/db/execute' : undefined;
};

/**
 * Whether the first keyword of every statement shows that it is a read.
 *
 * @param {readonly string[]} statements
 * @returns {boolean}
 */
export const areReads = (statements) =>
  statements.every((text) => /^(?:SELECT|VALUES|EXPLAIN)\b/i.test(text));

/**
 * Quotes a SQL identifier.
 *
 * @param {string} name
 * @returns {string}
 */
export const quoteName = (name) => `"${name.replaceAll('"', '""')}"`;

/**
 * Classifies a file by its first bytes, as the server does.
 *
 * @param {Uint8Array} header
 * @returns {'database' | 'sql'}
 */
export const kindOfFile = (header) =>
  String.fromCharCode(...header.subarray(0, 13)) === 'SQLite format' ? 'database' : 'sql';

/**
 * @typedef {{ name: string, role: string, reachable: boolean, api: string, version: string,
 *   applied: string, lag: string }} NodeView
 */

/**
 * The nodes of `/nodes?ver=2`, with their applied indexes from `/consistency`.
 *
 * @param {unknown} nodes
 * @param {unknown} consistency
 * @returns {NodeView[]}
 */
export const nodeViews = (nodes, consistency) => {
  const { leader, outcomes } = objectOf(consistency);
  const applied = new Map(
    listOf(objectOf(outcomes)['nodes']).map((node) => {
      const { id, applied_index } = objectOf(node);
      return [textOf(id), applied_index];
    }),
  );
  const leaderIndex = applied.get(textOf(leader));
  return listOf(objectOf(nodes)['nodes']).map((node) => {
    const { id, leader: isLeader, voter, reachable, api_addr, version, error } = objectOf(node);
    const name = textOf(id);
    const appliedIndex = applied.get(name);
    const isLagKnown = typeof appliedIndex === 'number' && typeof leaderIndex === 'number';
    const nonLeaderRole = voter === true ? 'follower' : 'read replica';
    return {
      name,
      role: isLeader === true ? 'leader' : nonLeaderRole,
      reachable: reachable === true,
      api: textOf(api_addr),
      version: textOf(version) || textOf(error),
      applied: textOf(appliedIndex),
      lag: isLagKnown ? formatLag(leaderIndex - appliedIndex) : 'not known',
    };
  });
};

/**
 * @param {number} entries
 * @returns {string}
 */
const formatLag = (entries) => {
  if (entries <= 0) return 'none';
  return `${entries.toLocaleString('en')} ${entries === 1 ? 'entry' : 'entries'} behind`;
};
