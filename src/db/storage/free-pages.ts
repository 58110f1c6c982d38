// What is deleted leaves free pages: the file stays as large as it was.
import type { Engine } from '#db/sqlite/connection.ts';

/** Their bytes. */
export const reusableBytesOf = (engine: Engine): number =>
  Number(engine.value('PRAGMA freelist_count')) * Number(engine.value('PRAGMA page_size'));
