// Runs SQL as a node does: through the authorizer, on a leader and a follower, and in a reader.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Extension } from '#base/io/extension-list.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { dumpSql } from '#db/backup/dump-sql.ts';
import { convertFile } from '#db/load/convert-file.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { type Engine, openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { Value } from '#protocol/command.ts';
import { buildFromScript } from '#test/db/load/support.ts';
import {
  authorizeText,
  type CleanupScope,
  queryJson,
  readerIn,
  temporaryDirectory,
} from '#test/db/support.ts';
import { Replicas } from '#test/db/writer/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';

export const openDatabase = (t: CleanupScope) => {
  const replicas = new Replicas(t, 'CREATE TABLE log(entry)');
  const reader = readerIn(t, replicas.directory);
  const open = (directory: string): Engine =>
    openEngine(currentDatabaseFiles(directory, systemFiles).database, { readonly: true });

  /** The rows of the last statement, or the first error or refusal as text. */
  const run = (text: string, ...values: readonly Value[]): unknown => {
    const result = authorizeText(reader, text);
    if (result.kind === 'refused') return `refused: ${result.reason}`;
    if (result.kind === 'error') return result.message;
    const statements = [[result.instead ?? text, ...values]] as const;
    const json =
      result.access === 'read' ? queryJson(reader, statements) : replicas.send(statements);
    const [{ error, values: rows = [] }] = JSON.parse(json);
    return error ?? rows;
  };

  return {
    replicas,
    reader,
    run,
    open: () => open(replicas.directory),
    succeeds: (...texts: readonly string[]): void => {
      for (const text of texts) assert.deepEqual(run(text), [], text);
    },
    fails: (text: string, error: RegExp): void => assert.match(String(run(text)), error, text),
    /** The follower has the leader's content, and so has a dump that is loaded again. */
    assertCopiesMatch: (): void => {
      using leader = open(replicas.directory);
      using follower = open(replicas.followerDirectory);
      assert.deepEqual(hashContent(follower), hashContent(leader));
      const path = join(temporaryDirectory(t), 'loaded.sqlite');
      convertFile(buildFromScript(t, [...dumpSql(leader, [])].join('')), path, systemFiles);
      using loaded = openEngine(path, { readonly: true });
      // A load changes the order of the counters.
      const tablesOf = (engine: Engine) =>
        hashContent(engine).tables.filter(({ name }) => name !== 'sqlite_sequence');
      assert.deepEqual(tablesOf(loaded), tablesOf(leader));
    },
  };
};

/** An element of `db.extensions` for an existing file. */
export const extensionAt = (path: string, lists: Partial<Extension>): Extension => ({
  path,
  sha256: hash('sha256', readFileSync(path)),
  functions: [],
  modules: [],
  deterministic: [],
  ...lists,
});

/** The options of tests that use `compileSample`. */
export const needsCompiler = requires('cc');

/** Builds sample.c. */
export const compileSample = (directory: string): Extension => {
  const path = join(directory, 'sample.so');
  const headers = join(import.meta.dirname, '../../../node_modules/better-sqlite3/deps/sqlite3');
  const source = join(import.meta.dirname, 'sample.c');
  execFileSync('cc', ['-shared', '-fPIC', '-I', headers, '-o', path, source]);
  return extensionAt(path, {
    functions: ['twice', 'tally', 'crash_below', 'process_id', 'run_sql'],
    modules: ['three', 'local_three'],
    deterministic: ['twice', 'tally', 'crash_below', 'three'],
  });
};
