// Applies batches of ten inserts until the writer fails, then prints the code and applied index.

import { CodedError } from '#base/errors.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { commandEntry, effects } from '#test/db/support.ts';

const writer = openWriter({ dataDirectory: process.argv[2] ?? '', ...effects });
const { schemaIndex } = writer.state;
try {
  for (;;) {
    const { appliedIndex } = writer.state;
    const batch = Array.from({ length: 10 }, (_, at) =>
      commandEntry(appliedIndex + 1 + at, ['INSERT INTO t VALUES(randomblob(3000))'], {
        schemaIndex,
      }),
    );
    writer.apply(batch);
  }
} catch (error) {
  if (!(error instanceof CodedError)) throw error;
  const { appliedIndex } = writer.state;
  process.stdout.write(JSON.stringify({ code: error.code, applied: appliedIndex }));
}
