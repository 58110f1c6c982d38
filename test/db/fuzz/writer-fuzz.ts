// Random texts on their whole way: judged, then applied by a writer, which is opened again now and
// then. What they leave behind is what the next ones meet: tables that are gone, views of them,
// indexes of odd things.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Reader } from '#db/reader/reader.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { Writer } from '#db/writer/writer.ts';
import { drawFrom } from '../invariance/draw.ts';
import { commandEntry, effects } from '../support.ts';
import { drawText } from './hostile-text.ts';
import { mayRunLong, schema } from './oracle.ts';

/** Judges a text and applies it when it is a small write; whether it did. */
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

/** Applies the texts of a seed; how many there were, and what stopped the writer or the reader. */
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
