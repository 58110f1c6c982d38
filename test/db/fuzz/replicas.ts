// Two replicas fed through the authorizer, and the checks that any allowed schema must pass.
import assert from 'node:assert/strict';
import { CodedError } from '#base/errors.ts';
import { verifyBackupFile } from '#db/backup/backup-state.ts';
import { createBackup } from '#db/backup/create-backup.ts';
import { dumpSql } from '#db/backup/dump-sql.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import type { Reader } from '#db/reader/sqlite-reader.ts';
import { type Engine, noBindings, openEngine } from '#db/sqlite/connection.ts';
import { hasRowids, tablesOf } from '#db/sqlite/schema-objects.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { Writer } from '#db/writer/writer.ts';
import {
  bytesOf,
  cluster,
  filledWriter,
  receiveSnapshot,
  snapshotOf,
} from '#test/db/snapshot/support.ts';
import { applySteps, buildFromScript, convertedBytes, fileWith, stepsOf } from '../load/support.ts';
import {
  authorizeText,
  type CleanupScope,
  captureSettings,
  effects,
  executeJson,
  ManualClock,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '../support.ts';

/** Calls `inspect` with a read-only connection to the database in `directory`. */
const withDatabase = <Result>(directory: string, inspect: (engine: Engine) => Result): Result => {
  const { database } = currentDatabaseFiles(directory, effects.files);
  const engine = openEngine(database, { readonly: true, busyTimeoutMs: 0 });
  try {
    return inspect(engine);
  } finally {
    engine.close();
  }
};

const tableKindsSql = `SELECT name || ' ' || type || ' ' || (wr AND type <> 'virtual')
  FROM temp.pragma_table_list WHERE schema = 'main' AND type <> 'view' AND name <> 'sqlite_schema'`;

const checkKinds = (engine: Engine): void => {
  const actual = tablesOf(engine).map(
    (table) => `${table.name} ${table.kind} ${hasRowids(table) ? 0 : 1}`,
  );
  const expected = engine.prepare(tableKindsSql).all(noBindings, false).map(String);
  assert.deepEqual(actual.toSorted(), expected.toSorted(), 'kinds of tables');
};

/** Normalises a dump: internal tables and row order may differ after a load. */
const linesOf = (dump: string): readonly string[] =>
  dump
    .split(/;\n(?!--)/)
    .filter((line) => !/"sqlite_\w+"/.test(line))
    .toSorted();

export class Replicas {
  /** The data directory of the replica that captures changes. */
  readonly directory: string;
  readonly reader: Reader;
  readonly #context: CleanupScope;
  readonly #settings: {
    readonly cluster: string;
    readonly foreignKeys: boolean;
    readonly clock: ManualClock;
  };
  readonly #otherDirectory: string;
  readonly #writer: Writer;
  #other: Writer;

  constructor(context: CleanupScope, foreignKeys = false) {
    this.#context = context;
    this.#settings = { cluster, foreignKeys, clock: new ManualClock() };
    [this.directory, this.#otherDirectory] = [
      temporaryDirectory(context),
      temporaryDirectory(context),
    ];
    this.#writer = filledWriter(context, this.directory, [], {
      foreignKeys,
      changes: captureSettings,
    });
    this.#other = filledWriter(context, this.#otherDirectory, [], { foreignKeys });
    this.reader = readerIn(context, this.directory);
  }

  /** Authorizes and applies a request. Returns its results, or `refused: ` and the reason. */
  send(request: readonly string[], transaction = false): string {
    const { authorizations } = this.reader.authorize({ texts: request });
    const texts: string[] = [];
    for (const [at, result] of authorizations.entries()) {
      if (result.kind === 'refused') return `refused: ${result.reason}`;
      texts.push(result.instead ?? request[at] ?? '');
    }
    const changesSchema = authorizations.some(
      (result) => result.kind === 'allowed' && result.access === 'schema',
    );
    executeJson(this.#other, texts, { transaction, changesSchema });
    return executeJson(this.#writer, texts, { transaction, changesSchema });
  }

  /** Restarts the second replica. */
  restart(): void {
    this.#other.close();
    this.#other = writerIn(this.#context, this.#otherDirectory, this.#settings);
  }

  /** The database as SQL. @throws CodedError `bad_request` */
  dump(directory = this.directory): string {
    return withDatabase(directory, (engine) => [...dumpSql(engine, [])].join(''));
  }

  /** Checks that the replicas match after a restart, and that snapshot, backup and dump load. */
  async check(): Promise<void> {
    this.restart();
    const other = readerIn(this.#context, this.#otherDirectory);
    assert.deepEqual(other.contentHash(), this.reader.contentHash(), 'replicas differ');
    assert.equal(authorizeText(other, 'SELECT 1').kind, 'allowed', 'nothing can be authorized');
    withDatabase(this.directory, checkKinds);
    const snapshot = await snapshotOf(this.#context, this.directory);
    await receiveSnapshot(this.#otherDirectory, snapshot.offer, bytesOf(snapshot));
    await this.#checkBackup();
    this.#checkDump();
  }

  async #checkBackup(): Promise<void> {
    const backup = await createBackup({ dataDirectory: this.directory, ...effects }, true);
    const bytes = Buffer.alloc(backup.bytes);
    backup.read(bytes, 0);
    backup.close();
    const path = fileWith(this.#context, bytes);
    const { digest } = withDatabase(this.directory, (engine) => hashContent(engine, false));
    assert.equal(verifyBackupFile(path).digest, digest, 'the backup does not verify');
    const loaded = fileWith(this.#context, convertedBytes(this.#context, path));
    assert.equal(verifyBackupFile(loaded).digest, digest, 'the backup loads as something else');
  }

  #checkDump(): void {
    let dump: string;
    try {
      dump = this.dump();
    } catch (thrown) {
      if (thrown instanceof CodedError && thrown.code === 'bad_request') return;
      throw thrown;
    }
    const directory = temporaryDirectory(this.#context);
    const writer = writerIn(this.#context, directory, this.#settings);
    // What follows the COMMIT reads views, which may fail or never end.
    const committed = dump.slice(0, dump.lastIndexOf('COMMIT;') + 'COMMIT;'.length);
    const bytes = convertedBytes(this.#context, buildFromScript(this.#context, committed));
    assert.equal(applySteps(writer, stepsOf(bytes)), '[]');
    assert.deepEqual(
      linesOf(this.dump(directory)),
      linesOf(dump),
      'the dump loads as something else',
    );
  }
}
