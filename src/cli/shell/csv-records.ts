// Reads the records of a CSV file (in UTF-8), with their line numbers, in bounded memory.
import { isUtf8 } from 'node:buffer';
import { finished } from 'node:stream/promises';
import { CsvError, parse } from 'csv-parse';
import { quoteName } from '#sql/names.ts';
import type { Format } from './render.ts';

/** `line` is where the record begins, from 1. Stop at the first `bad` one. */
export type CsvRecord =
  | { readonly kind: 'fields'; readonly line: number; readonly fields: readonly string[] }
  | { readonly kind: 'bad'; readonly line: number; readonly reason: string };

/** Half of the default limit of a request. An unclosed quote must not hold the whole file. */
const recordBytesMax = 4 * 1024 * 1024;

const byteOrderMark = Buffer.from('\ufeff');

/** The parser's own messages count a CRLF inside quotes as two lines. */
const reasons: Readonly<Record<string, string>> = {
  CSV_QUOTE_NOT_CLOSED: 'a quote is not closed',
  CSV_MAX_RECORD_SIZE: 'the record is larger than 4 MiB, or a quote is not closed',
};

/**
 * Yields the records of each chunk together. An empty line is a record with one empty field.
 * Without a separator, it is sqlite3's bar if that gives the first line `width` fields or precedes
 * its first comma, and otherwise a comma.
 */
export async function* readCsvRecords(
  chunks: AsyncIterableIterator<Buffer>,
  { separator, rowSeparator = '\n' }: Pick<Format, 'separator' | 'rowSeparator'>,
  width: number | undefined,
): AsyncGenerator<readonly CsvRecord[]> {
  const records: CsvRecord[] = [];
  let line = 1;
  const { value: first = Buffer.alloc(0) } = await chunks.next();
  const [firstLine = ''] = first.toString().split('\n', 1);
  const hasBars = firstLine.split('|').length === width || /^[^,]*\|/.test(firstLine);
  const parser = parse({
    // Keeps the bytes. Decoding, as with the option `bom`, would silently replace invalid UTF-8.
    encoding: 'latin1',
    delimiter: Buffer.from(separator || (hasBars ? '|' : ',')),
    record_delimiter: rowSeparator.endsWith('\n') ? ['\r\n', '\n'] : rowSeparator,
    relax_column_count: true,
    relax_quotes: true,
    raw: true,
    max_record_size: recordBytesMax,
    // Collected here, because a stream that fails discards the records before its error.
    on_record: (parsed: unknown) => {
      const record = recordFrom(parsed as RawRecord, line);
      records.push(record);
      if (record.kind === 'fields') line += record.fields.join().split('\n').length;
      return null;
    },
  });
  const ended = finished(parser.resume()).catch((error: unknown) => error);
  parser.write(first.subarray(first.indexOf(byteOrderMark) === 0 ? byteOrderMark.length : 0));
  for await (const chunk of chunks) {
    yield records.splice(0);
    if (await new Promise((resolve) => parser.write(chunk, resolve))) break;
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
  // `relax_quotes` is wanted for 2" long. It also takes "a"b, which is more likely a damaged field.
  return record.some((field) => field.startsWith('"') && !raw.includes(quoteName(field)))
    ? { kind: 'bad', line, reason: 'a quoted field continues after its closing quote' }
    : { kind: 'fields', line, fields: fields.map(String) };
};
