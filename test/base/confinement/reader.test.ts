// A confined reader cannot write the WAL's index, and depends on the writer for that.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { useConfinement } from '#base/confinement/support.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { resetWalIndex } from '#db/storage/startup-checks.ts';
import { type ReaderProcess, startReaderProcess } from '#db/workers/reader/reader-process.ts';
import { commandEntry, temporaryDirectory, writerIn } from '#test/db/support.ts';

useConfinement(true);

test('a confined reader follows the writer, and waits while it restarts', async (t) => {
  const directory = temporaryDirectory(t);
  let writer = writerIn(t, directory);
  writer.apply([commandEntry(1, ['CREATE TABLE t(a)'])]);
  const reader = await new Promise<ReaderProcess>((resolve, reject) => {
    const started = startReaderProcess(
      { directory, doubleQuotedStrings: false },
      {
        onReady: () => resolve(started),
        onFailed: (reason) => reject(new Error(reason)),
        onExit: (reason) => reject(new Error(reason)),
      },
    );
    t.after(() => started.kill());
  });
  const { database } = currentDatabaseFiles(directory, systemFiles);
  for (let index = 2; index < 7; index++) {
    writer.apply([commandEntry(index, ['INSERT INTO t VALUES (1)'], { schemaIndex: 1 })]);
    assert.equal((await reader.calls.hashContent()).appliedIndex, index);
    writer.close();
    resetWalIndex(database, systemFiles);
    const read = reader.calls.hashContent();
    reader.channel.flush();
    writer = writerIn(t, directory);
    assert.equal((await read).appliedIndex, index);
  }
});
