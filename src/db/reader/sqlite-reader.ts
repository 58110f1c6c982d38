// Opens a reader: a read-only connection on the current generation that judges statements and runs
// queries. Every layer here stops the main attacks by itself: the classification by tokens, the
// filled attach slots, query_only, the read-only file.
import { Authorizer } from '#db/authorizer/authorizer.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { PositionStore } from '#db/storage/position.ts';
import { openQueryConnection, type QueryConnection } from '#db/storage/query-connection.ts';
import type { Clock } from '#io/clock.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { Random } from '#io/random.ts';
import { isInternalName } from '#sql/statement-class.ts';
import { hashContent } from './content-hash.ts';
import { QueryRunner } from './query.ts';
import type {
  AuthorizeReply,
  AuthorizeRequest,
  ContentHash,
  Reader,
  ReadReply,
  ReadRequest,
} from './reader.ts';

/** How to open a reader. */
export interface ReaderOptions {
  /** The data directory; a writer has made the database. */
  readonly dataDirectory: string;
  readonly files: FileSystem;
  /** Unpredictable: makes names that no statement can guess. */
  readonly random: Random;
  /** For durations. */
  readonly clock: Clock;
  /** Runs the garbage collector, all of it; nothing unless given. */
  readonly collect?: () => void;
}

/** No read joins an older snapshot: it would keep the write-ahead log from beginning again. */
const sharedMsMax = 2;

/** A read transaction that is open. */
interface Snapshot {
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  readonly sinceMs: number;
}

class OpenReader implements Reader {
  readonly #connection: QueryConnection;
  readonly #options: ReaderOptions;
  readonly #store: PositionStore;
  readonly #queries: QueryRunner;
  readonly #garbage: StatementGarbage;
  #lookedAfter = -1;
  #isTogether = false;
  /** Left open by a read for the next one. */
  #shared: Snapshot | undefined;
  #authorizer: Authorizer | undefined;
  #schemaIndex = -1;

  constructor(connection: QueryConnection, options: ReaderOptions) {
    const { engine } = connection;
    this.#connection = connection;
    this.#options = options;
    this.#store = new PositionStore(engine);
    this.#garbage = new StatementGarbage(options.collect ?? (() => undefined));
    this.#queries = new QueryRunner(connection, () => options.clock.monotonicMs());
  }

  authorize(request: AuthorizeRequest): AuthorizeReply {
    this.#garbage.count(request.texts);
    return this.#inSnapshot(({ schemaIndex }) => {
      return { schemaIndex, authorizations: this.#currentAuthorizer().authorize(request) };
    });
  }

  read(request: ReadRequest): ReadReply {
    const startedMs = this.#options.clock.monotonicMs();
    try {
      const snapshot = this.#shared ?? this.#begin();
      const { preparations } = this.#queries;
      const { json, error } = this.#queries.run(request);
      const endedMs = this.#options.clock.monotonicMs();
      const isNew = this.#queries.preparations !== preparations;
      if (isNew) this.#garbage.count(request.texts);
      const stays = this.#isTogether && !isNew && endedMs - snapshot.sinceMs < sharedMsMax;
      // Some errors end the transaction.
      if (stays && this.#connection.engine.inTransaction) this.#shared = snapshot;
      else this.#end();
      const { appliedIndex, schemaIndex } = snapshot;
      const microseconds = Math.round((endedMs - startedMs) * 1000);
      return { json, error, appliedIndex, schemaIndex, microseconds };
    } catch (thrown) {
      this.#end();
      throw thrown;
    }
  }

  together(work: () => void): void {
    this.#isTogether = true;
    try {
      work();
    } finally {
      this.#isTogether = false;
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

  intact(): boolean {
    // Only what was prepared since the last look can have changed anything; most texts come again.
    const { preparations } = this.#queries;
    if (preparations === this.#lookedAfter) {
      return this.#shared !== undefined || !this.#connection.engine.inTransaction;
    }
    if (this.#shared !== undefined) this.#end();
    if (!this.#connection.unchanged()) return false;
    this.#lookedAfter = preparations;
    return true;
  }

  enforcesForeignKeys(): boolean {
    return this.#connection.engine.value('PRAGMA foreign_keys') === 1;
  }

  tidy(): void {
    this.#garbage.collectWhenMuch();
  }

  close(): void {
    this.#authorizer?.close();
    this.#connection.engine.close();
  }

  #inSnapshot<Reply>(work: (snapshot: Snapshot) => Reply): Reply {
    try {
      return work(this.#shared ?? this.#begin());
    } finally {
      this.#end();
    }
  }

  #begin(): Snapshot {
    this.#connection.begin();
    const { schemaIndex, index: appliedIndex } = this.#store.readIndexes();
    if (schemaIndex !== this.#schemaIndex) {
      this.#forgetSchema();
      this.#schemaIndex = schemaIndex;
    }
    return { appliedIndex, schemaIndex, sinceMs: this.#options.clock.monotonicMs() };
  }

  #end(): void {
    this.#shared = undefined;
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

  #forgetSchema(): void {
    this.#authorizer?.close();
    this.#authorizer = undefined;
    this.#queries.forgetPrepared();
    // SQLite notices other tables by itself, but not other statistics.
    this.#connection.engine.readSchemaAgain();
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
    return new OpenReader(connection, options);
  } catch (thrown) {
    connection.engine.close();
    throw thrown;
  }
};

// Prepared statements are freed with their JavaScript objects, and most of what they hold is memory
// of SQLite, which V8's collector does not see: it waits while hundreds of megabytes pile up. So
// characters of what was prepared are counted, and the collector is called when they are many.

/**
 * Characters between two collections: some 50 bytes each in the end, so about 50 MB; a collection
 * costs some 20 ms, which is a thirtieth of what preparing so much takes.
 */
const charactersMax = 1024 * 1024;

/** What a statement costs besides its characters, as characters. */
const statementCharacters = 60;

/** Counts what was prepared by one connection and its guard. */
export class StatementGarbage {
  readonly #collect: () => void;
  #characters = 0;

  constructor(collect: () => void) {
    this.#collect = collect;
  }

  /** These texts were prepared; most of their statements are garbage soon. */
  count(texts: readonly string[]): void {
    for (const text of texts) this.#characters += text.length + statementCharacters;
  }

  /** Collects when enough has piled up. */
  collectWhenMuch(): void {
    if (this.#characters < charactersMax) return;
    this.#characters = 0;
    this.#collect();
  }
}
