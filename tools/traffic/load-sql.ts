// Loads a SQL file into a running server in batches through /db/execute. Transaction control and
// PRAGMA statements are skipped and reported.
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { splitScript } from '#db/sql/split-sql.ts';
import { type Reply, resolveTarget, type ServerTarget, sendRequest } from './server-target.ts';

interface SqlStatement {
  readonly text: string;
  /** The line on which it starts, counted from 1. */
  readonly line: number;
  /** Its first keyword in upper case. */
  readonly verb: string;
}

const readStatements = (path: string): readonly SqlStatement[] => {
  const sql = readFileSync(path, 'utf8');
  let [line, offset] = [1, 0];
  return splitScript(sql).map(({ text, start }) => {
    line += sql.slice(offset, start).split('\n').length - 1;
    offset = start;
    return { text, line, verb: /^[a-z]*/i.exec(text)?.[0].toUpperCase() ?? '' };
  });
};

const help = `usage: node tools/run.mjs tools/traffic/load-sql.ts FILE [options]

  --cluster FILE         cluster.json of \`stockade up\`
  --url URL              a server that speaks rqlite's API
  --ca FILE              its CA certificate (PEM)
  --user NAME            with --password-file FILE
  --bulk N               statements per request (default: 100)
  --transaction          run each request as a transaction

example: node tools/run.mjs tools/traffic/load-sql.ts test/data/chinook/Chinook_Sqlite.sql \\
           --cluster stockade-data/cluster.json

exit codes: 0 loaded, 1 a statement failed, 2 wrong usage, 4 no server
`;

/** Skipped, because transactions and connection settings do not span requests. */
const skippedVerbs = new Set(['BEGIN', 'COMMIT', 'END', 'PRAGMA']);

/** A request stays well under the server's limit on bodies. */
const batchBytesMax = 512 * 1024;

const splitIntoBatches = (
  statements: readonly SqlStatement[],
  size: number,
): readonly SqlStatement[][] => {
  const batches: SqlStatement[][] = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const statement of statements) {
    const length = Buffer.byteLength(statement.text);
    const batch = batches.at(-1);
    if (batch === undefined || batch.length >= size || bytes + length > batchBytesMax) {
      batches.push([statement]);
      bytes = length;
    } else {
      batch.push(statement);
      bytes += length;
    }
  }
  return batches;
};

interface ExecuteReply {
  readonly results?: readonly { readonly error?: string; readonly rows_affected?: number }[];
  readonly error?: string;
}

const triesMax = 10;
const retryDelayMs = 500;

/** Safe to retry: nothing was applied, or the idempotency key prevents a duplicate. */
const isRetryable = ({ status, body }: Reply): boolean => {
  if (status !== 503 && status !== 504 && status !== 429) return false;
  try {
    const { applied } = JSON.parse(body.toString('utf8')) as { readonly applied?: unknown };
    return applied === 'no' || applied === 'unknown';
  } catch {
    return false;
  }
};

const post = async (target: ServerTarget, path: string, body: string): Promise<Reply> => {
  const headers = { 'idempotency-key': randomUUID() };
  for (let tries = 1; ; tries++) {
    const response = await sendRequest(target, 'POST', path, body, headers);
    if (tries === triesMax || !isRetryable(response)) return response;
    await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
  }
};

/**
 * Loads one batch and returns the number of changed rows.
 *
 * @throws Error naming the failed statement
 */
const loadBatch = async (
  target: ServerTarget,
  batch: readonly SqlStatement[],
  path: string,
): Promise<number> => {
  const response = await post(target, path, JSON.stringify(batch.map(({ text }) => text)));
  const body = response.body.toString('utf8');
  if (response.status !== 200) throw new Error(`HTTP ${response.status}: ${body.trim()}`);
  const reply = JSON.parse(body) as ExecuteReply;
  if (reply.error !== undefined) throw new Error(reply.error);
  let rows = 0;
  for (const [index, result] of (reply.results ?? []).entries()) {
    if (result.error !== undefined) {
      throw new Error(`line ${batch[index]?.line ?? 0}: ${result.error}`);
    }
    // For statements that change no rows, SQLite repeats the previous count.
    const changes = /^(?:INSERT|UPDATE|DELETE|REPLACE|WITH)$/.test(batch[index]?.verb ?? '');
    if (changes) rows += result.rows_affected ?? 0;
  }
  return rows;
};

const parseOptions = (parameters: readonly string[]) => {
  const { values, positionals } = parseArgs({
    args: [...parameters],
    allowPositionals: true,
    options: {
      cluster: { type: 'string' },
      url: { type: 'string' },
      ca: { type: 'string' },
      user: { type: 'string' },
      'password-file': { type: 'string' },
      bulk: { type: 'string', default: '100' },
      transaction: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  const server = values.url ?? values.cluster;
  const bulk = Number(values.bulk);
  const [file] = positionals;
  if (values.help) return undefined;
  if (file === undefined || server === undefined || positionals.length > 1) {
    throw new Error('name one file, and a server with --cluster or --url');
  }
  if (!Number.isInteger(bulk) || bulk < 1) throw new Error('--bulk is a whole number from 1');
  const targetOptions = {
    server,
    caFile: values.ca,
    user: values.user,
    passwordFile: values['password-file'],
  };
  return { file, bulk, targetOptions, transaction: values.transaction };
};

const main = async (): Promise<number> => {
  let options: ReturnType<typeof parseOptions>;
  try {
    options = parseOptions(process.argv.slice(2));
  } catch (error) {
    process.stderr.write(`load-sql: ${String(error)}\n\n${help}`);
    return 2;
  }
  if (options === undefined) {
    process.stdout.write(help);
    return 0;
  }
  const all = readStatements(options.file);
  const statements = all.filter(({ verb }) => !skippedVerbs.has(verb));
  for (const { verb, line } of all.filter((statement) => skippedVerbs.has(statement.verb))) {
    process.stderr.write(`load-sql: line ${line}: ${verb} is left out\n`);
  }
  const path = `/db/execute${options.transaction ? '?transaction' : ''}`;
  let rows = 0;
  let loaded = 0;
  try {
    const target = await resolveTarget(options.targetOptions);
    for (const batch of splitIntoBatches(statements, options.bulk)) {
      rows += await loadBatch(target, batch, path);
      loaded += batch.length;
    }
  } catch (error) {
    process.stderr.write(`load-sql: after ${loaded} statements: ${String(error)}\n`);
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    return code === 'ECONNREFUSED' || code === 'ENOTFOUND' ? 4 : 1;
  }
  process.stdout.write(
    `${loaded} statements, ${rows} rows, ${all.length - statements.length} left out\n`,
  );
  return 0;
};

process.exitCode = await main();
