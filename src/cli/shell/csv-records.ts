// Reads the records of a CSV file (RFC 4180, in UTF-8), with their line numbers, in bounded memory.
import { isUtf8 } from 'node:buffer';
import { finished } from 'node:stream/promises';
import { CsvError, parse } from 'csv-parse';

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
  CSV_INVALID_CLOSING_QUOTE: 'a quoted field continues after its closing quote',
  INVALID_OPENING_QUOTE: 'a field that contains a quote must be quoted, and the quote doubled',
  CSV_MAX_RECORD_SIZE: 'the record is larger than 4 MiB, or a quote is not closed',
};

/** Yields the records of each chunk together. An empty line is a record with one empty field. */
export async function* readCsvRecords(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<readonly CsvRecord[]> {
  const records: CsvRecord[] = [];
  let line = 1;
  const parser = parse({
    // Bytes, because decoding would silently replace invalid UTF-8.
    encoding: null,
    record_delimiter: ['\r\n', '\n'],
    relax_column_count: true,
    max_record_size: recordBytesMax,
    // Collected here, because a stream that fails discards the records before its error.
    on_record: (fields: readonly (string | Uint8Array)[]) => {
      const record = recordFrom(fields, line);
      records.push(record);
      if (record.kind === 'fields') line += 1 + countLineFeeds(record.fields);
      return null;
    },
  });
  const ended = finished(parser.resume()).catch((error: unknown) => error);
  let isFirst = true;
  for await (const chunk of chunks) {
    const hasMark = isFirst && byteOrderMark.equals(chunk.subarray(0, byteOrderMark.length));
    isFirst = false;
    const bytes = hasMark ? chunk.subarray(byteOrderMark.length) : chunk;
    const error = await new Promise((resolve) => parser.write(bytes, resolve));
    if (error instanceof Error) break;
    yield records.splice(0);
  }
  parser.end();
  const error = await ended;
  if (error instanceof CsvError)
    records.push({ kind: 'bad', line, reason: reasons[error.code] ?? error.message });
  else if (error instanceof Error) throw error;
  yield records;
}

const recordFrom = (values: readonly (string | Uint8Array)[], line: number): CsvRecord =>
  values.every((value) => typeof value === 'string' || isUtf8(value))
    ? { kind: 'fields', line, fields: values.map((value) => value.toString()) }
    : { kind: 'bad', line, reason: 'it is not valid UTF-8; convert the file with iconv' };

const countLineFeeds = (fields: readonly string[]): number =>
  fields.reduce((count, field) => count + field.split('\n').length - 1, 0);
