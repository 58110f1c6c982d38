// Requests to the console's own server. The browser adds the credentials; the page never sees them.
import { areReads, formatError } from './present.js';

/** @typedef {import('./present.js').ApiResponse} ApiResponse */

/**
 * Sends a request. A network failure yields a response with status 0.
 *
 * @param {string} path
 * @param {{ method?: string, body?: BodyInit, type?: string, key?: string }} options
 * @returns {Promise<ApiResponse>}
 */
export const request = async (path, { method = 'GET', body, type, key } = {}) => {
  /** @type {Record<string, string>} */
  const headers = {};
  if (type !== undefined) headers['Content-Type'] = type;
  if (key !== undefined) headers['Idempotency-Key'] = key;
  try {
    // Keep the default mode `cors`. In other modes a browser may send `Origin: null` (Fetch, 3.2),
    // which the server treats as cross-site. The URL is absolute because the page's own may contain
    // credentials.
    const response = await fetch(`${location.origin}${path}`, {
      method,
      headers,
      credentials: 'same-origin',
      cache: 'no-store',
      redirect: 'error',
      ...(body === undefined ? {} : { body }),
    });
    return { status: response.status, text: await response.text() };
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    const applied = method === 'GET' ? {} : { applied: 'unknown' };
    const text = {
      error: `The server did not respond: ${reason}`,
      code: 'no_response',
      ...applied,
    };
    return { status: 0, text: JSON.stringify(text) };
  }
};

/**
 * Fetches JSON. `fault` is empty on success.
 *
 * @param {string} path
 * @returns {Promise<{ value: unknown, fault: string }>}
 */
export const getJson = async (path) => {
  const response = await request(path);
  return response.status === 200
    ? { value: JSON.parse(response.text), fault: '' }
    : { value: undefined, fault: formatError(response) };
};

/**
 * Runs statements.
 *
 * @param {string} path
 * @param {readonly string[]} statements
 * @param {{ level: string, transaction?: boolean }} options
 * @returns {Promise<ApiResponse>}
 */
export const runStatements = (path, statements, { level, transaction = false }) => {
  const flags = transaction ? '&transaction' : '';
  const query = `timings&blob_array&level=${encodeURIComponent(level)}${flags}`;
  // A browser may resend a request when its connection breaks, so writes get an idempotency key.
  // Reads go without, because keyed requests report no per-statement timings.
  const key = path === '/db/query' || areReads(statements) ? {} : { key: crypto.randomUUID() };
  const body = JSON.stringify(statements);
  return request(`${path}?${query}`, { method: 'POST', body, type: 'application/json', ...key });
};
