// Authorizes random texts and applies them on a writer that is occasionally reopened. Effects
// accumulate, so later texts encounter dropped tables, invalid views and unusual indexes.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openReader, type Reader } from '#db/reader/sqlite-reader.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { Writer } from '#db/writer/writer.ts';
import { drawFrom } from '../invariance/draw.ts';
import { commandEntry, effects } from '../support.ts';
import { drawText } from './hostile-text.ts';
import { mayRunLong, schema } from './oracle.ts';

/** Applies a text if it is an allowed, short-running write. Returns whether it did. */
const applyText = (reader: Reader, writer: Writer, text: string, transaction: boolean): boolean => {
  const { schemaIndex, authorizations } = reader.authorize({ texts: [text] });
  const [authorization] = authorizations;
  if (authorization?.kind !== 'allowed' || authorization.access === 'read' || mayRunLong(text)) {
    return false;
  }
  const next = writer.state.appliedIndex + 1;
  writer.apply([commandEntry(next, [authorization.instead ?? text], { schemaIndex, transaction })]);
  return true;
};

/** Returns the number of texts applied, and the error if the writer or the reader failed. */
export const applyTexts = (
  seed: number,
  cases: number,
): { readonly applied: number; readonly problem: string | undefined } => {
  const dataDirectory = mkdtempSync(join(tmpdir(), 'stockade-fuzz-'));
  const draw = drawFrom(seed);
  const open = (): Writer => openWriter({ dataDirectory, foreignKeys: seed % 2 === 0, ...effects });
  let writer = open();
  writer.apply([commandEntry(1, schema)]);
  const reader = openReader({ dataDirectory, ...effects });
  let [applied, text] = [0, ''];
  try {
    for (let count = 0; count < cases; count += 1) {
      text = drawText(draw);
      if (applyText(reader, writer, text, draw.chance(50))) applied += 1;
      if (!draw.chance(2)) continue;
      writer.close();
      writer = open();
    }
    return { applied, problem: undefined };
  } catch (error) {
    return { applied, problem: `${String(error)} ${JSON.stringify(text)}` };
  } finally {
    reader.close();
    writer.close();
    rmSync(dataDirectory, { recursive: true });
  }
};
