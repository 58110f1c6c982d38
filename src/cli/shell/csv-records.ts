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
  /** A quoted field can contain line breaks. */
  readonly lastLine: number;
  readonly fields: readonly string[];
  /** Whether each field stands in quotes. Undefined if the layout has no quotes. */
  readonly quoted: readonly boolean[] | undefined;
  /** It has only separators, or nothing. A field in quotes, even an empty one, is a value. */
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

/** A line with nothing but spaces. */
export const isBlank = ({ fields, quoted }: CsvRecord): boolean =>
  fields.length === 1 && !quoted?.[0] && fields[0]?.trim() === '';

export const notText: DecodingFault = (line, reason) => badLine(line, `it ${reason}`);

type RawRecord = { readonly record: readonly string[]; readonly raw: string };

const noneQuoted: readonly boolean[] = [];

const quotedFieldsOf = ({ record, raw }: RawRecord): readonly boolean[] => {
  if (!raw.includes('"')) return noneQuoted;
  let at = 0;
  return record.map((field) => {
    const isQuoted = raw[at] === '"';
    // The parser's raw text has only the first character of a separator.
    at += (isQuoted ? quoteName(field) : field).length + 1;
    return isQuoted;
  });
};

const quoteFaultOf = ({ record, raw }: RawRecord, { quotes }: CsvLayout): string | undefined => {
  if (quotes === 'literal' || !raw.includes('"')) return undefined;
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
  readonly #lineBreak: RegExp;

  constructor(layout: CsvLayout) {
    const { separator, isSpaced, lineEnds } = layout;
    this.#lineBreak = lineEnds.includes('\r') ? /\r\n?|\n/g : /\n/g;
    this.#parser = parse({
      delimiter: isSpaced ? [`${separator} `, separator] : separator,
      record_delimiter: [...lineEnds],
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
    const { record: fields } = parsed;
    const quoted = layout.quotes === 'enclose' ? quotedFieldsOf(parsed) : undefined;
    const isEmpty = fields.every((field, at) => field === '' && !quoted?.[at]);
    const line = this.#line;
    let lastLine = line;
    if (quoted !== noneQuoted)
      for (const field of fields) lastLine += field.match(this.#lineBreak)?.length ?? 0;
    this.records.push({ index: this.#index++, line, lastLine, fields, quoted, isEmpty });
    this.#line = lastLine + 1;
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
