// Runs the statements of a read request on a reader's connection, within its snapshot, and writes
// their results as JSON. A statement that changes anything is an error here, as it is in rqlite.

import { bindParameters } from '#db/sqlite/bind-parameters.ts';
import { type Bindings, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { explain, loopsOf } from '#db/sqlite/explain.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import {
  enforceByteLimit,
  formatEmptyResult,
  formatErrorResult,
  PrecisionLossError,
  ResultError,
  type ResultLimits,
  type ResultShape,
  RowsEncoder,
} from '#db/sqlite/results.ts';
import {
  type CachedStatement,
  type CachedText,
  type StatementGarbage,
  TextCache,
} from '#db/sqlite/text-cache.ts';
import type { QueryConnection } from '#db/storage/query-connection.ts';
import { CodedError } from '#errors.ts';
import type { Statement } from '#protocol/command.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { encodedRowsMax, prepareEncoded, readEncoded } from './encoded-query.ts';
import type { ReadRequest } from './reader.ts';

/** Elements of `results`, or the error of the request as a whole. */
export interface QueryResult {
  readonly json: Buffer;
  readonly error: string;
}

/**
 * Thresholds for encoded-query.ts. A query must be frequent and large enough to repay the
 * preparation, and fast enough to be run twice if encoding fails.
 */
const encodingThresholds = { runs: 3, rows: 32, msMax: 50 };

const writeInQueryMessage = 'attempt to change database via query operation';

/** A statement error. `running` distinguishes execution errors from preparation errors. */
type Failure = { readonly message: string; readonly running: boolean };

/** A statement that is ready to run. */
type BoundStatement = {
  readonly parsed: ParsedStatement;
  readonly prepared: CachedStatement;
  readonly shape: ResultShape;
  readonly bindings: Bindings;
};

const spillError = 'SQLITE_IOERR_WRITE';

/** File errors fail the request. Memory and lock errors fail only the statement. */
const failsRequest = (code: string): boolean =>
  isMachineError(code) &&
  code !== spillError &&
  !/^SQLITE_(NOMEM|BUSY|LOCKED|READONLY|FULL|INTERRUPT)/.test(code);

const messageFrom = (thrown: unknown): string => {
  if (thrown instanceof ResultError) return thrown.message;
  const error = sqlErrorFrom(thrown);
  if (error === undefined) throw thrown;
  if (failsRequest(error.code)) {
    throw new CodedError('storage_failed', `reading failed: ${error.message} (${error.code})`, {
      hint: 'check the disk',
      cause: thrown,
    });
  }
  // A reader writes only temporary files.
  if (error.code === spillError)
    return 'the query needs too much temporary space (db.readTempBytes)';
  return error.code.startsWith('SQLITE_READONLY') ? writeInQueryMessage : error.message;
};

/** Runs queries on one connection. */
export class QueryRunner {
  readonly #connection: QueryConnection;
  readonly #texts: TextCache;
  readonly #nowMs: () => number;

  constructor(connection: QueryConnection, nowMs: () => number) {
    this.#connection = connection;
    this.#texts = new TextCache(connection.engine, (parsed) => connection.textOf(parsed));
    this.#nowMs = nowMs;
  }

  /** Statements prepared so far. */
  get preparations(): number {
    return this.#texts.preparations;
  }

  get garbage(): StatementGarbage {
    return this.#texts.garbage;
  }

  /** Call after a schema change. */
  invalidatePrepared(): void {
    this.#texts.invalidatePrepared();
  }

  /** @throws CodedError `storage_failed` */
  run(request: ReadRequest): QueryResult {
    const texts: string[] = [];
    let bytesLeft = request.bytesMax;
    for (const statement of request.statements) {
      const source = request.texts[statement.text] ?? '';
      if (source === '') continue;
      const limits = { rowsMax: request.rowsMax, bytesMax: bytesLeft };
      const fullText = this.#runStatement(source, statement, request.render, limits);
      const text = enforceByteLimit(fullText, bytesLeft, request.render);
      bytesLeft = Math.max(0, bytesLeft - Buffer.byteLength(text));
      texts.push(text);
    }
    return { json: Buffer.from(texts.join(',')), error: '' };
  }

  #runStatement(
    source: string,
    statement: Statement,
    render: number,
    limits: ResultLimits,
  ): string {
    const startedMs = this.#nowMs();
    const cached = this.#texts.get(source);
    if (cached.refusal !== undefined) return formatErrorResult(render, cached.refusal.reason, true);
    const ready = this.#prepareAll(cached, statement);
    if (ready === undefined) return formatEmptyResult(render, (this.#nowMs() - startedMs) / 1000);
    // The unified endpoint has no `rows` beside errors that came before the first row.
    const unified = (render & renderBits.rows) !== 0;
    if ('message' in ready)
      return formatErrorResult(render, ready.message, ready.running || !unified);
    try {
      this.#countRun(ready);
      const rows =
        this.#encodedRows(ready, render, limits) ?? this.#readRows(ready, render, limits);
      const ms = this.#nowMs() - startedMs;
      if (ready.prepared.encoded === 'untried') this.#tryEncoding(ready, rows, ms);
      return rows.finish(render, ms / 1000);
    } catch (thrown) {
      if (thrown instanceof ResultError) ready.prepared.wasTooLarge = true;
      const error = thrown instanceof ResultError ? thrown : sqlErrorFrom(thrown);
      return formatErrorResult(render, messageFrom(thrown), true, error?.code);
    }
  }

  /** Every statement of the text has to be a query; the last one's rows are the result. */
  #prepareAll(cached: CachedText, statement: Statement): BoundStatement | Failure | undefined {
    let ready: BoundStatement | undefined;
    let parameterOffset = 0;
    for (const [at, parsed] of cached.statements.entries()) {
      const next = this.#prepareStatement(cached, at, statement, parameterOffset);
      if (next !== undefined && 'message' in next) return next;
      ready = next ?? ready;
      parameterOffset += parsed.parameters.length;
    }
    return ready;
  }

  #prepareStatement(
    cached: CachedText,
    at: number,
    statement: Statement,
    parameterOffset: number,
  ): BoundStatement | Failure | undefined {
    const parsed = cached.statements[at];
    if (parsed === undefined || parsed.refusal !== undefined) {
      return { message: parsed?.refusal?.reason ?? '', running: false };
    }
    // A read has one snapshot already, and the request-scoped pragmas only affect writes.
    if (parsed.access === 'connection') return undefined;
    if (parsed.verb === 'VACUUM') return { message: writeInQueryMessage, running: true };
    let prepared: CachedStatement;
    try {
      prepared = this.#texts.prepare(cached, at);
    } catch (thrown) {
      return { message: messageFrom(thrown), running: false };
    }
    const { shape } = prepared;
    if (parsed.verb === 'PRAGMA' && parsed.access === 'read' && shape === undefined)
      return undefined;
    // sqlite3_stmt_readonly() is false for EXPLAIN of a write and for some harmless pragmas, so our
    // own classification decides for those.
    const isReadOnly = parsed.explained || parsed.verb === 'PRAGMA' || prepared.statement.readonly;
    if (parsed.access !== 'read' || !isReadOnly || shape === undefined) {
      return { message: writeInQueryMessage, running: true };
    }
    const bound = bindParameters(parsed, statement, parameterOffset);
    return bound.kind === 'error'
      ? { message: bound.message, running: true }
      : { parsed, prepared, shape, bindings: bound.bindings };
  }

  #tryEncoding(
    { parsed, prepared, bindings }: BoundStatement,
    rows: RowsEncoder,
    ms: number,
  ): void {
    const { statement, runs } = prepared;
    if (rows.count < encodingThresholds.rows || rows.count > encodedRowsMax || !rows.isPlain)
      return;
    if (runs < encodingThresholds.runs || ms > encodingThresholds.msMax) return;
    prepared.encoded = 'unsupported';
    if (parsed.explained || parsed.verb !== 'SELECT') return;
    const query = { text: this.#connection.textOf(parsed), statement, bindings };
    prepared.encoded = prepareEncoded(this.#connection.engine, query) ?? 'unsupported';
  }

  #encodedRows(
    ready: BoundStatement,
    render: number,
    limits: ResultLimits,
  ): RowsEncoder | undefined {
    const { prepared, shape, bindings } = ready;
    const statement = prepared.encoded;
    if (typeof statement === 'string') return undefined;
    const rows = new RowsEncoder(shape, render, limits);
    if (!rows.isPlain) return undefined;
    // Reset on success, so that a statement falls back at most once.
    prepared.encoded = 'unsupported';
    const encoded = readEncoded(statement, bindings, limits.bytesMax);
    if (encoded === undefined || encoded.count > limits.rowsMax) return undefined;
    prepared.encoded = statement;
    rows.addEncoded(encoded.text, encoded.count);
    return rows;
  }

  /** Reads integers as numbers first, and retries with bigints if precision was lost. */
  #readRows(ready: BoundStatement, render: number, limits: ResultLimits): RowsEncoder {
    const { shape } = ready;
    const needsExact = shape.needsExact || (render & renderBits.hrana) !== 0;
    if (needsExact) return this.#read(ready, new RowsEncoder(shape, render, limits), true);
    try {
      return this.#read(ready, new RowsEncoder(shape, render, limits, false), false);
    } catch (thrown) {
      if (!(thrown instanceof PrecisionLossError)) throw thrown;
      return this.#read(ready, new RowsEncoder(shape, render, limits), true);
    }
  }

  #read({ prepared, bindings }: BoundStatement, rows: RowsEncoder, exact: boolean): RowsEncoder {
    const { statement, fewRows, wasTooLarge } = prepared;
    // `all` is faster but its memory use is unbounded, so it is used only for few rows.
    if (fewRows && !wasTooLarge) rows.addAll(statement.all(bindings, exact));
    else for (const row of statement.iterate(bindings, exact)) rows.add(row);
    return rows;
  }

  /** On the second run, checks whether the program is free of loops, like a lookup by key. */
  #countRun({ parsed, prepared }: BoundStatement): void {
    prepared.runs += 1;
    if (prepared.runs !== 2 || parsed.explained || parsed.verb === 'PRAGMA') return;
    prepared.fewRows = loopsOf(explain(this.#connection.engine, parsed)).length === 0;
  }
}
