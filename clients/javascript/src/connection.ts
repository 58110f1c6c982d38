// Configures `@libsql/client` with a `fetch` function that finds the leader of a Stockade cluster,
// and repeats a request safely when a node fails.

import { Call, type Outcome } from './call.ts';
import { Credentials } from './credentials.ts';
import { type ConnectionOptions, settingsFrom } from './options.ts';
import { pipelineFrom, rolledBack } from './pipeline.ts';
import { noteWrite } from './retrying.ts';
import { Session } from './session.ts';
import { Slots } from './slots.ts';

/** If a rollback takes longer, the leader ends the transaction by itself. */
const rollbackMsMax = 5000;

/** A `Config` of `@libsql/client`. It shows no credential, so it is safe to log. */
export interface Connection {
  /** The first of `urls`. The client requires one, but `fetch` chooses where each request goes. */
  readonly url: string;
  readonly fetch: (request: Request) => Promise<Response>;
  /** Lifts the client's own limit, because a call that waited for it would have no deadline. */
  readonly concurrency: number;
}

/**
 * Returns the configuration for `createClient` of `@libsql/client`, or for an ORM that uses it.
 * Nothing is sent before the first call, and idle connections do not keep Node.js running.
 *
 * A statement or batch is applied once, even if a node fails. A call that does not succeed throws
 * a LibsqlError. Besides SQLite's codes, it may have:
 *
 * - `TRANSACTION_CLOSED`, `TRANSACTION_TIMEOUT`: nothing of it was committed. Run it again.
 * - `TRANSACTION_TOO_LARGE`: nothing of it was committed, and it would fail again. Split it.
 * - `SQLITE_BUSY`, `UNREACHABLE`, `TLS_FAILED`: the call has changed nothing.
 * - `RESULT_LOST`: the write was applied, but its result was too long to keep for a repeat.
 * - `OUTCOME_UNKNOWN`: the write may have been committed, or may still be. Send it again only if
 *   a unique key or a condition prevents a second effect.
 *
 * @example
 * const urls = ['https://db1:4001', 'https://db2:4001', 'https://db3:4001'];
 * const db = createClient(connection({ urls, token: process.env.DATABASE_TOKEN, ca: 'ca.crt' }));
 *
 * @throws TypeError with the code `OPTION_INVALID`
 */
export const connection = (options: ConnectionOptions): Connection => {
  const settings = settingsFrom(options);
  const { urls, timeoutMs, concurrency } = settings;
  const session = new Session(settings, new Credentials(options));
  // Writes may wait for a transaction, which must not delay a read.
  const slots = { read: new Slots(concurrency), write: new Slots(concurrency) };

  const send = async (body: string): Promise<Outcome> => {
    const pipeline = pipelineFrom(body);
    const { purpose } = pipeline;
    if (purpose === 'rollback' || purpose === 'close') {
      const outcome = await new Call(session, pipeline, Math.min(timeoutMs, rollbackMsMax)).run();
      // Nothing can commit the transaction now, and an error would hide why it was rolled back.
      return purpose === 'rollback' && !('results' in outcome) ? rolledBack : outcome;
    }
    const call = new Call(session, pipeline, timeoutMs);
    // A transaction takes no slot, because all of them may be held by writes that wait for it.
    // The wait for a slot needs no timer: the calls ahead of this one have earlier deadlines.
    const pending =
      purpose === 'read' || purpose === 'write' ? slots[purpose].run(() => call.run()) : call.run();
    return purpose === 'write' || purpose === 'commit' ? noteWrite(pending) : pending;
  };

  const fetch = async (request: Request): Promise<Response> => {
    // A client that asks for a later version of the protocol falls back to this one.
    if (!request.url.endsWith('/v2/pipeline')) return new Response(null, { status: 404 });
    return responseOf(await send(await request.text()));
  };

  return { url: urls[0].origin, fetch, concurrency: Number.MAX_SAFE_INTEGER };
};

const responseOf = (outcome: Outcome): Response => {
  // The client calls only `json`, which spares it from parsing the results again. It is defined,
  // not assigned, because Hono replaces Response with a class whose methods are read-only.
  if ('results' in outcome)
    return Object.defineProperty(new Response(), 'json', {
      value: async () => outcome,
      writable: true,
    });
  const { code, message } = outcome;
  // The client makes a LibsqlError of a response with exactly this type, and any error status.
  const headers = { 'content-type': 'application/json' };
  return new Response(JSON.stringify({ code, message }), { headers, status: 500 });
};
