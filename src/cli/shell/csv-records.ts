// Reads the records of a CSV file (in UTF-8), with their line numbers, in bounded memory.
import { isUtf8 } from 'node:buffer';
import { finished } from 'node:stream/promises';
import { CsvError, parse } from 'csv-parse';
import { quoteName } from '#db/sql/names.ts';
import type { Format } from './format.ts';

/** `line` is where the record begins, from 1. Stop at the first `bad` one. */
export type CsvRecord =
  | { readonly kind: 'fields'; readonly line: number; readonly fields: readonly string[] }
  | { readonly kind: 'bad'; readonly line: number; readonly reason: string };

/**
 * Half of the default limit of a request. Without a limit, an unclosed quote would make the parser
 * buffer the rest of the file as one field.
 */
const recordBytesMax = 4 * 1024 * 1024;

const byteOrderMark = Buffer.from('\ufeff');

/** Replaces the parser's messages, whose line numbers count a CRLF inside quotes twice. */
const reasons: Readonly<Record<string, string>> = {
  CSV_QUOTE_NOT_CLOSED: 'a quote is not closed',
  CSV_MAX_RECORD_SIZE: 'the record is larger than 4 MiB, or a quote is not closed',
};

/**
 * A file that sqlite3 wrote with its defaults is separated by bars, and its fields may contain
 * commas. Always splitting at commas would put such data into the wrong columns.
 */
const guessSeparator = (firstChunk: Buffer, columnCount: number | undefined): string => {
  const [firstLine = ''] = firstChunk.toString().split('\n', 1);
  const barsFitTable = firstLine.split('|').length === columnCount;
  const hasBarBeforeAnyComma = /^[^,]*\|/.test(firstLine);
  return barsFitTable || hasBarBeforeAnyComma ? '|' : ',';
};

/** How many lines of the file a record takes. A quoted field can contain line breaks. */
export const lineCountOf = (fields: readonly string[]): number => fields.join().split('\n').length;

/**
 * Yields the records of each chunk together. An empty line is a record with one empty field.
 * @param columnCount the expected number of fields, if known, for guessing a missing separator.
 * @throws the error from `chunks`. Malformed CSV is not thrown, but yields a `bad` record.
 */
export async function* readCsvRecords(
  chunks: AsyncIterableIterator<Buffer>,
  { separator, rowSeparator = '\n' }: Pick<Format, 'separator' | 'rowSeparator'>,
  columnCount: number | undefined,
): AsyncGenerator<readonly CsvRecord[]> {
  const records: CsvRecord[] = [];
  let line = 1;
  const { value: first = Buffer.alloc(0) } = await chunks.next();
  const parser = parse({
    // Keeps the bytes. Decoding, as with the option `bom`, would silently replace invalid UTF-8.
    encoding: 'latin1',
    delimiter: Buffer.from(separator || guessSeparator(first, columnCount)),
    record_delimiter: rowSeparator.endsWith('\n') ? ['\r\n', '\n'] : rowSeparator,
    relax_column_count: true,
    relax_quotes: true,
    raw: true,
    max_record_size: recordBytesMax,
    // Collected here, because a stream that fails discards the records before its error.
    on_record: (parsed: unknown) => {
      const record = recordFrom(parsed as RawRecord, line);
      records.push(record);
      if (record.kind === 'fields') line += lineCountOf(record.fields);
      return null;
    },
  });
  const ended = finished(parser.resume()).catch((error: unknown) => error);
  const hasByteOrderMark = first.indexOf(byteOrderMark) === 0;
  parser.write(hasByteOrderMark ? first.subarray(byteOrderMark.length) : first);
  for await (const chunk of chunks) {
    yield records.splice(0);
    const writeError = await new Promise((resolve) => parser.write(chunk, resolve));
    if (writeError) break;
  }
  parser.end();
  const error = await ended;
  if (error instanceof CsvError)
    records.push({ kind: 'bad', line, reason: reasons[error.code] ?? error.message });
  else if (error instanceof Error) throw error;
  yield records;
}

type RawRecord = { readonly record: readonly string[]; readonly raw: string };

const recordFrom = ({ record, raw }: RawRecord, line: number): CsvRecord => {
  const fields = record.map((field) => Buffer.from(field, 'latin1'));
  if (!fields.every(isUtf8))
    return { kind: 'bad', line, reason: 'it is not valid UTF-8; convert the file with iconv' };
  // `relax_quotes` allows a quote in an unquoted field, as in `2" long`. It also accepts `"a"b`,
  // which is more likely damage, and keeps its quotes. A value that really begins with a quote
  // differs in that the file has it properly quoted, in the same way as a name in SQL.
  const isDamaged = (field: string): boolean =>
    field.startsWith('"') && !raw.includes(quoteName(field));
  return record.some(isDamaged)
    ? { kind: 'bad', line, reason: 'a quoted field continues after its closing quote' }
    : { kind: 'fields', line, fields: fields.map(String) };
};
