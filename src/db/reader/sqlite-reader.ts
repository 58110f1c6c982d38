// Implements `Reader` on a connection to the current database generation. Its defences are
// independent: token classification, occupied ATTACH slots, query_only and a read-only file.
import { Authorizer } from '#db/authorizer/authorizer.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { PositionStore } from '#db/storage/position.ts';
import { openQueryConnection, type QueryConnection } from '#db/storage/query-connection.ts';
import type { Clock } from '#io/clock.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { Random } from '#io/random.ts';
import type { AuthorizeRequest } from '#protocol/authorization.ts';
import { isInternalName } from '#sql/statement-class.ts';
import { hashContent } from './content-hash.ts';
import { QueryRunner } from './query.ts';
import type { AuthorizeReply, ContentHash, Reader, ReadReply, ReadRequest } from './reader.ts';

export interface ReaderOptions {
  /** The writer must already have created the database in this directory. */
  readonly dataDirectory: string;
  readonly files: FileSystem;
  /** A secure source, for names that statements must not be able to guess. */
  readonly random: Random;
  /** For durations. */
  readonly clock: Clock;
  /** Runs a full garbage collection. Does nothing by default. */
  readonly collect?: () => void;
}

/** Maximum age of a shared read transaction. A long one would prevent a WAL reset. */
const sharedMsMax = 2;

/** A read transaction that is open. */
interface Snapshot {
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  readonly sinceMs: number;
}

class SqliteReader implements Reader {
  readonly #connection: QueryConnection;
  readonly #options: ReaderOptions;
  readonly #store: PositionStore;
  readonly #queries: QueryRunner;
  #checkedPreparations = -1;
  #isSharing = false;
  /** Left open by a read for the next one. */
  #sharedSnapshot: Snapshot | undefined;
  #authorizer: Authorizer | undefined;
  #schemaIndex = -1;

  constructor(connection: QueryConnection, options: ReaderOptions) {
    const { engine } = connection;
    this.#connection = connection;
    this.#options = options;
    this.#store = new PositionStore(engine);
    this.#queries = new QueryRunner(connection, () => options.clock.monotonicMs());
  }

  authorize(request: AuthorizeRequest): AuthorizeReply {
    this.#queries.garbage.count(request.texts);
    return this.#inSnapshot(({ schemaIndex }) => {
      const authorizer = this.#currentAuthorizer();
      const { indexLiterals } = authorizer;
      return { schemaIndex, authorizations: authorizer.authorize(request), indexLiterals };
    });
  }

  read(request: ReadRequest): ReadReply {
    const startedMs = this.#options.clock.monotonicMs();
    try {
      const snapshot = this.#sharedSnapshot ?? this.#begin();
      const { preparations } = this.#queries;
      const { json, error } = this.#queries.run(request);
      const endedMs = this.#options.clock.monotonicMs();
      const hasPrepared = this.#queries.preparations !== preparations;
      const keepOpen = this.#isSharing && !hasPrepared && endedMs - snapshot.sinceMs < sharedMsMax;
      // Some errors end the transaction.
      if (keepOpen && this.#connection.engine.inTransaction) this.#sharedSnapshot = snapshot;
      else this.#end();
      const { appliedIndex, schemaIndex } = snapshot;
      const microseconds = Math.round((endedMs - startedMs) * 1000);
      return { json, error, appliedIndex, schemaIndex, microseconds };
    } catch (thrown) {
      this.#end();
      throw thrown;
    }
  }

  withSharedSnapshot(work: () => void): void {
    this.#isSharing = true;
    try {
      work();
    } finally {
      this.#isSharing = false;
      this.#end();
    }
  }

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

  isIntact(): boolean {
    // Only a newly prepared statement can have changed the connection.
    const { preparations } = this.#queries;
    if (preparations === this.#checkedPreparations) {
      return this.#sharedSnapshot !== undefined || !this.#connection.engine.inTransaction;
    }
    if (this.#sharedSnapshot !== undefined) this.#end();
    if (!this.#connection.isUnchanged()) return false;
    this.#checkedPreparations = preparations;
    return true;
  }

  enforcesForeignKeys(): boolean {
    return this.#connection.engine.value('PRAGMA foreign_keys') === 1;
  }

  collectGarbage(): void {
    this.#queries.garbage.maybeCollect(this.#options.collect);
  }

  close(): void {
    this.#authorizer?.close();
    this.#connection.engine.close();
  }

  #inSnapshot<Reply>(work: (snapshot: Snapshot) => Reply): Reply {
    try {
      return work(this.#sharedSnapshot ?? this.#begin());
    } finally {
      this.#end();
    }
  }

  #begin(): Snapshot {
    this.#connection.begin();
    const { schemaIndex, index: appliedIndex } = this.#store.readIndexes();
    if (schemaIndex !== this.#schemaIndex) {
      this.#invalidateSchema();
      this.#schemaIndex = schemaIndex;
    }
    return { appliedIndex, schemaIndex, sinceMs: this.#options.clock.monotonicMs() };
  }

  #end(): void {
    this.#sharedSnapshot = undefined;
    this.#connection.end();
  }

  #currentAuthorizer(): Authorizer {
    const { engine } = this.#connection;
    this.#authorizer ??= new Authorizer(
      objectsOf(engine).filter(({ name }) => !isInternalName(name)),
      { foreignKeys: this.enforcesForeignKeys() },
    );
    return this.#authorizer;
  }

  #invalidateSchema(): void {
    this.#authorizer?.close();
    this.#authorizer = undefined;
    this.#queries.invalidatePrepared();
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
  const connection = openQueryConnection(database, options.random);
  try {
    return new SqliteReader(connection, options);
  } catch (thrown) {
    connection.engine.close();
    throw thrown;
  }
};
