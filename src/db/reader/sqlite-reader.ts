// A reader on a connection to the current database generation. Its defences are
// independent: token classification, occupied ATTACH slots, query_only and a read-only file.
// A statement that changes anything is an error here, as it is in rqlite.

import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { Random } from '#base/io/random.ts';
import { firstChunkBytes, laterChunkBytes, rowBytesMax } from '#base/limits.ts';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import { forgetPatterns } from '#db/extensions/regexp.ts';
import { findPageDamage, isTreeCorruption, pageCheckIntervalMs } from '#db/snapshot/find-damage.ts';
import { isInternalName } from '#db/sql/statement-class.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { bindParameters } from '#db/sqlite/bind-parameters.ts';
import {
  type Bindings,
  type EngineStatement,
  noBindings,
  sqlErrorFrom,
} from '#db/sqlite/connection.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import {
  enforceByteLimit,
  formatEmptyResult,
  formatErrorResult,
  ResultError,
  type ResultLimits,
  type ResultShape,
  RowsEncoder,
  truncateMessage,
} from '#db/sqlite/results.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { type CachedStatement, type CachedText, TextCache } from '#db/sqlite/text-cache.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { PositionStore } from '#db/storage/position.ts';
import { openQueryConnection, type QueryConnection } from '#db/storage/query-connection.ts';
import type { AuthorizeReply, AuthorizeRequest } from '#protocol/authorization.ts';
import type { Sql, Statement } from '#protocol/command.ts';
import { renderBits } from '#protocol/outcome.ts';
import { addFailure, CostMeter, type StatementCost } from '#protocol/statement-cost.ts';
import { hashContent } from './content-hash.ts';
import { encodedRowsMax, prepareEncoded, readEncoded } from './encoded-query.ts';
import type { ContentHash, ReaderRows } from './reply-schemas.ts';

/** Reads to run in one snapshot. */
export interface ReadRequest extends Sql {
  /** `renderBits`. */
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  /** Keeps the snapshot for later reads, until `release`. */
  readonly beginsTransaction?: boolean;
}

/** A chunk of a read. */
export type ReadReply = Omit<ReaderRows, 'snapshot' | 'intact'>;

export interface ReaderOptions {
  /** The writer must already have created the database in this directory. */
  readonly dataDirectory: string;
  readonly files: FileSystem;
  /** A secure source, for names that statements must not be able to guess. */
  readonly random: Random;
  /** For durations. */
  readonly clock: Clock;
  /** The size of the page cache; SQLite's default unless given. */
  readonly cacheKib?: number;
  readonly schemaEvents?: SchemaEvents;
}

/** Reports work whose cost follows the size of the schema, and not the waiting request. */
export interface SchemaEvents {
  loadingSchema(): void;
  /** @param objects the number of rows in sqlite_schema */
  schemaLoaded(objects: number): void;
}

/** Maximum age of a shared read transaction. A long one would prevent a WAL reset. */
const sharedMsMax = 2;

/** A read transaction that is open. */
interface Snapshot {
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  readonly sinceMs: number;
}

/**
 * Thresholds for encoded-query.ts. A query must be frequent and large enough to repay the
 * preparation, and fast enough to be run twice if encoding fails.
 */
const encodingThresholds = { runs: 3, rows: 32, msMax: 50 };

/** SQLite takes about 5 ms to load this many. */
const largeSchemaObjects = 1000;
const objectCountSql = 'SELECT count(*) FROM main.sqlite_schema';

const writeInQueryMessage = 'attempt to change database via query operation';

const snapshotLostMessage = 'the error of an earlier statement ended the snapshot of this request';

/** Collects the text of a read, and cuts it into chunks. */
class ResultText {
  #text = '';
  #chunkBytes = firstChunkBytes;
  bytesLeft: number;

  constructor(bytesMax: number) {
    this.bytesLeft = bytesMax;
  }

  /** How much may follow without a cut. Only results without rows can use it up. */
  get uncutBytesLeft(): number {
    return Math.max(0, Math.min(this.bytesLeft, rowBytesMax - this.#text.length));
  }

  isFullWith(length: number): boolean {
    return this.#text.length + length >= this.#chunkBytes;
  }

  add(text: string): void {
    this.#text += text;
    this.bytesLeft = Math.max(0, this.bytesLeft - Buffer.byteLength(text));
  }

  addSeparator(): void {
    this.#text += ',';
  }

  cut(): Buffer {
    const chunk = Buffer.from(this.#text);
    this.#text = '';
    this.#chunkBytes = laterChunkBytes;
    return chunk;
  }
}

/** A chunk ends after a row, where any process can end the result with an error. */
const isCutDue = (output: ResultText, rows: RowsEncoder): boolean =>
  rows.length > 0 && output.isFullWith(rows.length);

const cutAfter = (output: ResultText, rows: RowsEncoder): Buffer => {
  output.add(rows.take());
  return output.cut();
};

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

const falseCorruptionMessage =
  'SQLite reports damage, but the pages of the database are intact; run REINDEX, or see "Known defects" in docs/reference/sql.md';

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

/**
 * An open reader, which authorizes statements and runs queries. All methods are synchronous;
 * deadlines are enforced by killing the reader process.
 */
export class Reader {
  readonly #connection: QueryConnection;
  readonly #options: ReaderOptions;
  readonly #store: PositionStore;
  readonly #texts: TextCache;
  #checkedPreparations = -1;
  #isSharing = false;
  /** Open between calls while `keepsSnapshot` is true, or if shared with the next read. */
  #snapshot: Snapshot | undefined;
  #isInTransaction = false;
  /** Yields the remaining chunks of the last read, and returns the final one. */
  #unfinishedRead: Generator<Buffer, Buffer | undefined> | undefined;
  /** Of the last read. */
  #meter: CostMeter;
  readonly #nowMs = (): number => this.#options.clock.monotonicMs();
  #authorizer: Authorizer | undefined;
  #schemaIndex = -1;
  #pagesCheckedMs = Number.NEGATIVE_INFINITY;
  /** Set while the schema is large. */
  #versionQuery: EngineStatement | undefined;
  #schemaVersion: unknown;
  /** The authorizer follows the schema only when it is needed. */
  #authorizerSchemaIndex = -1;

  constructor(connection: QueryConnection, options: ReaderOptions) {
    const { engine } = connection;
    this.#connection = connection;
    this.#options = options;
    this.#meter = new CostMeter(this.#nowMs);
    this.#store = new PositionStore(engine);
    this.#texts = new TextCache(engine, (parsed) => connection.textOf(parsed));
  }

  authorize(request: AuthorizeRequest): AuthorizeReply {
    this.#discardRead();
    return this.#inSnapshot(({ schemaIndex }) => {
      const authorizer = this.#currentAuthorizer();
      const { indexLiterals } = authorizer;
      return { schemaIndex, authorizations: authorizer.authorize(request), indexLiterals };
    });
  }

  /** Returns the first chunk. This and `authorize` discard the rest of an earlier read. */
  read(request: ReadRequest): ReadReply {
    this.#discardRead();
    this.#isInTransaction ||= request.beginsTransaction === true;
    this.#meter = new CostMeter(this.#nowMs);
    this.#unfinishedRead = this.#runAll(request);
    return this.#readChunk();
  }

  readMore(): ReadReply {
    this.#meter.resume();
    return this.#readChunk();
  }

  #readChunk(): ReadReply {
    const startedMs = this.#options.clock.monotonicMs();
    try {
      const snapshot = this.#snapshot ?? this.#begin();
      const { preparations } = this.#texts;
      const { done = false, value: json } = this.#unfinishedRead?.next() ?? {};
      invariant(json !== undefined, 'only an unfinished read is continued');
      if (done) this.#unfinishedRead = undefined;
      this.#meter.pause();
      const endedMs = this.#options.clock.monotonicMs();
      const hasPrepared = this.#texts.preparations !== preparations;
      const isShared = this.#isSharing && !hasPrepared && endedMs - snapshot.sinceMs < sharedMsMax;
      // Some errors end the transaction. A later read must not continue it with newer rows.
      if (!this.#connection.engine.inTransaction) this.release();
      else if (!isShared) this.#endUnlessKept();
      const { appliedIndex, schemaIndex } = snapshot;
      const microseconds = Math.round((endedMs - startedMs) * 1000);
      const { costs } = this.#meter;
      return { json, hasMore: !done, appliedIndex, schemaIndex, microseconds, costs };
    } catch (thrown) {
      this.release();
      throw thrown;
    }
  }

  /** Whether a transaction or an unfinished read keeps the snapshot. Some errors end it. */
  get keepsSnapshot(): boolean {
    return this.#isInTransaction || this.#unfinishedRead !== undefined;
  }

  /** Ends both. */
  release(): void {
    this.#discardRead();
    this.#isInTransaction = false;
    this.#endUnlessKept();
  }

  /**
   * Lets the reads in `work` share a read transaction, which costs more than a lookup by key. All
   * of them must have arrived before this call, so that each sees every earlier commit.
   */
  withSharedSnapshot(work: () => void): void {
    this.#isSharing = true;
    try {
      work();
    } finally {
      this.#isSharing = false;
      this.#endUnlessKept();
    }
  }

  /**
   * Hashes all rows, at about 500 per millisecond. `onSnapshot` receives the applied index once the
   * read transaction is open; later writes do not affect the result.
   *
   * @throws CodedError `storage_failed`
   */
  contentHash(onSnapshot: (appliedIndex: number) => void = () => undefined): ContentHash {
    const { engine } = this.#connection;
    return this.#inSnapshot(({ schemaIndex, appliedIndex }) => {
      const { term, chain } = this.#store.read();
      onSnapshot(appliedIndex);
      return {
        appliedIndex,
        appliedTerm: term,
        schemaIndex,
        outcomeChain: chain.toString('hex'),
        ...hashContent(engine),
      };
    });
  }

  /** False if a request changed the connection's state. The reader must then be replaced. */
  isIntact(): boolean {
    // Only a newly prepared statement can have changed the connection.
    const { preparations } = this.#texts;
    if (preparations === this.#checkedPreparations) {
      return this.#snapshot !== undefined || !this.#connection.engine.inTransaction;
    }
    if (!this.#connection.isUnchanged(this.#snapshot !== undefined)) return false;
    this.#checkedPreparations = preparations;
    return true;
  }

  /** The cluster's setting. */
  enforcesForeignKeys(): boolean {
    return this.#connection.engine.value('PRAGMA foreign_keys') === 1;
  }

  /** Drops prepared statements and compiled patterns. */
  emptyCaches(): void {
    this.#texts.invalidatePrepared();
    forgetPatterns();
  }

  close(): void {
    this.#discardRead();
    this.#authorizer?.close();
    this.#connection.engine.close();
  }

  /** The chunks of the elements of `results`. @throws CodedError `storage_failed` */
  *#runAll(request: ReadRequest): Generator<Buffer, Buffer | undefined> {
    const { render, rowsMax } = request;
    const output = new ResultText(request.bytesMax);
    const statements = request.statements.filter(({ text }) => (request.texts[text] ?? '') !== '');
    let started = 0;
    for (const statement of statements) {
      if (started++ > 0) output.addSeparator();
      const cost = this.#meter.start(statement.text);
      const startedMs = this.#options.clock.monotonicMs();
      const ready = this.#bind(
        request.texts[statement.text] ?? '',
        statement,
        render,
        startedMs,
        cost,
      );
      const limits = { rowsMax, bytesMax: output.uncutBytesLeft };
      if (typeof ready === 'string') {
        output.add(enforceByteLimit(ready, limits, render));
        continue;
      }
      const rows = new RowsEncoder(ready.shape, render, { rowsMax, bytesMax: output.bytesLeft });
      let rest: string;
      try {
        ready.prepared.runs += 1;
        if (this.#addEncodedRows(ready, rows, limits)) cost.rows += rows.count;
        else {
          for (const row of ready.prepared.statement.iterate(ready.bindings, true)) {
            if (isCutDue(output, rows)) yield cutAfter(output, rows);
            rows.add(row);
            cost.rows += 1;
          }
        }
        const ms = this.#options.clock.monotonicMs() - startedMs;
        if (ready.prepared.encoded === 'untried') this.#tryEncoding(ready, rows, ms);
        if (started < statements.length && isCutDue(output, rows)) yield cutAfter(output, rows);
        rest = rows.finish(render, ms / 1000);
      } catch (thrown) {
        const error = thrown instanceof ResultError ? thrown : sqlErrorFrom(thrown);
        addFailure(cost, error?.code);
        const message = this.#isFalseCorruption(error?.code)
          ? falseCorruptionMessage
          : messageFrom(thrown);
        rest = rows.fail(
          render,
          rows.hasBegun ? truncateMessage(message, 1) : message,
          error?.code,
        );
      }
      output.add(rows.hasBegun ? rest : enforceByteLimit(rest, limits, render));
    }
    return output.cut();
  }

  /** A stale index or a defect of SQLite can cause this code too, and must not end the reader. */
  #isFalseCorruption(code: string | undefined): boolean {
    if (code !== 'SQLITE_CORRUPT') return false;
    if (this.#nowMs() - this.#pagesCheckedMs < pageCheckIntervalMs) return true;
    try {
      if (isTreeCorruption(findPageDamage(this.#connection.engine))) return false;
    } catch (thrown) {
      if (sqlErrorFrom(thrown) === undefined) throw thrown;
      return false;
    }
    this.#pagesCheckedMs = this.#nowMs();
    return true;
  }

  /** Returns the element of `results` instead if there is nothing to run. */
  #bind(
    source: string,
    statement: Statement,
    render: number,
    startedMs: number,
    cost: StatementCost,
  ): BoundStatement | string {
    const fail = (message: string, asRead = true): string => {
      addFailure(cost, 'SQLITE_ERROR');
      return formatErrorResult(render, message, asRead);
    };
    if (!this.#connection.engine.inTransaction) return fail(snapshotLostMessage);
    const cached = this.#texts.get(source);
    if (cached.refusal !== undefined) return fail(cached.refusal.reason);
    const ready = this.#prepareAll(cached, statement);
    if (ready === undefined)
      return formatEmptyResult(render, (this.#options.clock.monotonicMs() - startedMs) / 1000);
    // The unified endpoint has no `rows` beside errors that came before the first row.
    const unified = (render & renderBits.rows) !== 0;
    return 'message' in ready ? fail(ready.message, ready.running || !unified) : ready;
  }

  /** Every statement of the text has to be a query; the last one's rows are the result. */
  #prepareAll(cached: CachedText, statement: Statement): BoundStatement | Failure | undefined {
    let ready: BoundStatement | undefined;
    let parameterOffset = 0;
    for (let at = 0; at < cached.statements.length; at++) {
      const next = this.#prepareStatement(cached, at, statement, parameterOffset);
      if (next !== undefined && 'message' in next) return next;
      ready = next ?? ready;
      parameterOffset += cached.statements[at]?.parameters.length ?? 0;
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
    if (rows.hasBegun || runs < encodingThresholds.runs || ms > encodingThresholds.msMax) return;
    prepared.encoded = 'unsupported';
    if (parsed.explained || parsed.verb !== 'SELECT') return;
    const query = { text: this.#connection.textOf(parsed), statement, bindings };
    prepared.encoded = prepareEncoded(this.#connection.engine, query) ?? 'unsupported';
  }

  /** Returns false if the rows have to be read one by one. */
  #addEncodedRows(ready: BoundStatement, rows: RowsEncoder, limits: ResultLimits): boolean {
    const { prepared, bindings } = ready;
    const statement = prepared.encoded;
    if (typeof statement === 'string' || !rows.isPlain) return false;
    // Reset on success, so that a statement falls back at most once.
    prepared.encoded = 'unsupported';
    const encoded = readEncoded(statement, bindings, limits.bytesMax);
    if (encoded === undefined || encoded.count > limits.rowsMax) return false;
    prepared.encoded = statement;
    rows.addEncoded(encoded.text, encoded.count);
    return true;
  }

  #discardRead(): void {
    this.#unfinishedRead?.return(undefined);
    this.#unfinishedRead = undefined;
  }

  #inSnapshot<Reply>(work: (snapshot: Snapshot) => Reply): Reply {
    try {
      return work(this.#snapshot ?? this.#begin());
    } finally {
      this.#endUnlessKept();
    }
  }

  /**
   * After a change, SQLite loads the schema by itself in the first statement that needs it. With a
   * large one that is worth a query, so that the time can be reported.
   */
  #maybeLoadChangedSchema(versionQuery: EngineStatement): void {
    const version = versionQuery.all(noBindings, false)[0]?.[0];
    if (version === this.#schemaVersion) return;
    this.#loadSchema(() => this.#connection.engine.value('SELECT 1 FROM sqlite_schema LIMIT 1'));
  }

  #begin(): Snapshot {
    if (this.#versionQuery !== undefined) this.#maybeLoadChangedSchema(this.#versionQuery);
    this.#connection.begin();
    const { schemaIndex, index: appliedIndex } = this.#store.readIndexes();
    if (schemaIndex !== this.#schemaIndex) {
      this.#loadSchema(() => this.#invalidateSchema());
      this.#schemaIndex = schemaIndex;
    }
    this.#snapshot = { appliedIndex, schemaIndex, sinceMs: this.#options.clock.monotonicMs() };
    return this.#snapshot;
  }

  #endUnlessKept(): void {
    if (this.keepsSnapshot) return;
    this.#snapshot = undefined;
    this.#connection.end();
  }

  #currentAuthorizer(): Authorizer {
    this.#authorizer ??= new Authorizer([], {
      foreignKeys: this.enforcesForeignKeys(),
      loadSchema: this.#loadSchema,
    });
    const authorizer = this.#authorizer;
    if (this.#authorizerSchemaIndex !== this.#schemaIndex) {
      this.#loadSchema(() => {
        const objects = objectsOf(this.#connection.engine);
        authorizer.setSchema(objects.filter(({ name }) => !isInternalName(name)));
      });
      this.#authorizerSchemaIndex = this.#schemaIndex;
    }
    return authorizer;
  }

  readonly #loadSchema = <Result>(work: () => Result): Result => {
    const { schemaEvents } = this.#options;
    schemaEvents?.loadingSchema();
    const result = work();
    const { engine } = this.#connection;
    const objects = Number(engine.value(objectCountSql));
    this.#versionQuery =
      objects < largeSchemaObjects ? undefined : engine.prepare('PRAGMA main.schema_version');
    this.#schemaVersion = this.#versionQuery?.all(noBindings, false)[0]?.[0];
    schemaEvents?.schemaLoaded(objects);
    return result;
  };

  #invalidateSchema(): void {
    this.#texts.invalidatePrepared();
    // SQLite detects schema changes by itself, but not new statistics.
    this.#connection.engine.reloadSchema();
  }
}

/**
 * Opens a reader of a data directory.
 *
 * @throws CodedError `data_directory_foreign`, `storage_failed`
 */
export const openReader = (options: ReaderOptions): Reader => {
  const { database } = currentDatabaseFiles(options.dataDirectory, options.files);
  const connection = openQueryConnection(database, options.random, options.cacheKib);
  try {
    return new Reader(connection, options);
  } catch (thrown) {
    connection.engine.close();
    throw thrown;
  }
};
