// Reads the records of a CSV file, with their line numbers, in bounded memory.
import { finished } from 'node:stream/promises';
import { CsvError, type Parser, parse } from 'csv-parse';
import { CodedError } from '#base/errors.ts';
import { type DecodingFault, textOfStream } from '#base/text/decode.ts';
import { quoteName } from '#db/sql/names.ts';
import { type CsvLayout, type LayoutChoices, layoutOf } from './csv-layout.ts';

export interface CsvRecord {
  /** The number of records before it in the file. */
  readonly index: number;
  /** Where it begins, from 1. */
  readonly line: number;
  readonly fields: readonly string[];
  /** It has only separators. A field in quotes, even an empty one, is a value. */
  readonly isEmpty: boolean;
}

/**
 * Half of the default limit of a request. Without a limit, an unclosed quote would make the parser
 * buffer the rest of the file as one field.
 */
const recordBytesMax = 4 * 1024 * 1024;

/** The text from which the layout is decided. */
const startCharactersMin = 32 * 1024;

/** Replaces the parser's messages, whose line numbers count a CRLF inside quotes twice. */
const reasons: Readonly<Record<string, string>> = {
  CSV_QUOTE_NOT_CLOSED: 'a quote is not closed',
  CSV_MAX_RECORD_SIZE: 'the record is larger than 4 MiB, or a quote is not closed',
};

/** A field in quotes, or its part up to a tab or a line break. */
const mayBeQuoted = /^"[^"]*(?:""[^"]*)*"?$/;

const unknownQuoteReason =
  'a field begins with a quote; run .mode tabs to keep such quotes, or .separator "\\t" if they enclose fields, as from a spreadsheet';

export const badLine = (line: number, reason: string): CodedError =>
  new CodedError('bad_request', `line ${line}: ${reason}`);

export const notText: DecodingFault = (line, reason) => badLine(line, `it ${reason}`);

/** How many lines of the file a record takes. A quoted field can contain line breaks. */
export const lineCountOf = (fields: readonly string[]): number =>
  fields.reduce((sum, it) => (it.includes('\n') ? sum + it.split('\n').length - 1 : sum), 1);

type RawRecord = { readonly record: readonly string[]; readonly raw: string };

const quoteFaultOf = ({ record, raw }: RawRecord, { quotes }: CsvLayout): string | undefined => {
  if (quotes === 'literal') return undefined;
  if (quotes === 'unknown')
    return record.some((field) => mayBeQuoted.test(field)) ? unknownQuoteReason : undefined;
  // `relax_quotes` allows a quote in an unquoted field, as in `2" long`. It also accepts `"a"b`,
  // which is more likely damage, and keeps its quotes. A value that really begins with a quote
  // differs in that the file has it properly quoted, in the same way as a name in SQL.
  const isDamaged = record.some(
    (field) => field.startsWith('"') && !raw.includes(quoteName(field)),
  );
  if (isDamaged) return 'a quoted field continues after its closing quote';
  const isIndented = record.some(
    (field) => /^ +".*" *$/s.test(field) && !raw.includes(quoteName(field)),
  );
  return isIndented ? 'a space stands before a quoted field; remove it' : undefined;
};

/** Collects the records of text, because a stream that fails discards those before its error. */
class RecordParser {
  readonly records: CsvRecord[] = [];
  /** Why the record after the last one cannot be read. */
  fault: Error | undefined;
  readonly #parser: Parser;
  readonly #ended: Promise<void>;
  #line = 1;
  #index = 0;
  #hasSeveralColumns = false;

  constructor(layout: CsvLayout) {
    this.#parser = parse({
      delimiter: layout.separator,
      record_delimiter: [...layout.lineEnds],
      quote: layout.quotes === 'enclose',
      relax_column_count: true,
      relax_quotes: true,
      raw: true,
      max_record_size: recordBytesMax,
      on_record: (parsed: unknown) => this.#add(parsed as RawRecord, layout),
    });
    this.#ended = finished(this.#parser.resume()).catch((error: Error) => {
      const reason = error instanceof CsvError && (reasons[error.code] ?? error.message);
      this.fault = reason ? badLine(this.#line, reason) : error;
    });
  }

  async write(text: string): Promise<void> {
    if (await new Promise((resolve) => this.#parser.write(text, resolve))) await this.#ended;
  }

  async end(): Promise<void> {
    this.#parser.end();
    await this.#ended;
  }

  /** Ends a text that breaks off, without its unfinished record. */
  async breakOff(): Promise<void> {
    // The parser holds back the last bytes, which may end a record. These push them through.
    await this.write('x'.repeat(64));
    this.#parser.destroy();
  }

  #add(parsed: RawRecord, layout: CsvLayout): null {
    const quoteFault = quoteFaultOf(parsed, layout);
    if (quoteFault !== undefined) throw badLine(this.#line, quoteFault);
    const { record: fields, raw } = parsed;
    this.#hasSeveralColumns ||= fields.length > 1;
    // With a single column, spaces are its value.
    const isBlank = this.#hasSeveralColumns && fields.length === 1 && raw.trim() === '';
    const isEmpty = isBlank || (fields.every((field) => field === '') && !raw.includes('"'));
    this.records.push({ index: this.#index++, line: this.#line, fields, isEmpty });
    this.#line += lineCountOf(fields);
    return null;
  }
}

/**
 * Yields the records of each chunk together.
 *
 * @throws CodedError for an unclear layout or a bad line, or the error from `chunks`, after the
 * records before it
 */
export async function* readCsvRecords(
  chunks: AsyncIterable<Buffer>,
  choices: LayoutChoices,
): AsyncGenerator<readonly CsvRecord[]> {
  let parser: RecordParser | undefined;
  let unparsed = '';
  let readFault: unknown;
  async function* texts(): AsyncGenerator<string> {
    try {
      yield* textOfStream(chunks, notText);
    } catch (error) {
      readFault = error;
    }
  }
  for await (const text of texts()) {
    unparsed += text;
    if (parser === undefined && unparsed.length < startCharactersMin) continue;
    parser ??= new RecordParser(layoutOf(unparsed, choices));
    await parser.write(unparsed);
    unparsed = '';
    yield parser.records.splice(0);
    if (parser.fault !== undefined) throw parser.fault;
  }
  parser ??= new RecordParser(layoutOf(unparsed, choices));
  await parser.write(unparsed);
  await (readFault === undefined ? parser.end() : parser.breakOff());
  const fault = parser.fault ?? readFault;
  yield parser.records.splice(0);
  if (fault !== undefined) throw fault;
}
