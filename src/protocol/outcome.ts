// The result of a command as reported by the writer, and its codec (outcome.proto).
import { unreachable } from '#invariant.ts';
import { malformedMessage, noBytes, tagOf, WireReader, WireWriter, wireType } from './wire.ts';

/** Results as JSON text, or the reason why the command did not run. */
export type Outcome =
  | {
      readonly kind: 'results';
      /** The elements of `results`, comma separated, without the brackets; UTF-8. */
      readonly json: Uint8Array;
      /** An error of the request as a whole: its transaction failed to commit or was left open. */
      readonly error: string;
      /** Time spent applying, microseconds. */
      readonly microseconds: number;
    }
  | { readonly kind: 'schema-changed'; readonly schemaIndex: number }
  /** The request already ran as entry `index`. This is its stored outcome. */
  | {
      readonly kind: 'repeated';
      readonly index: number;
      readonly json: Uint8Array;
      readonly error: string;
      /** The outcome was not stored, so `json` and `error` are meaningless. */
      readonly lost: boolean;
    }
  /** The idempotency key belongs to a different request. Nothing ran. */
  | { readonly kind: 'key-reused' }
  /** The interactive transaction has not committed. */
  | { readonly kind: 'conflict' };

/** Flags that select the result format. They fit one byte. */
export const renderBits = {
  /** Results are rendered only if this is set. */
  wanted: 1,
  timings: 2,
  associative: 4,
  blobArray: 8,
  /** Include the rows of reads, for /db/request. */
  rows: 16,
  qualifyColumns: 32,
  /** Declared types do not turn values into booleans or times. */
  rawValues: 64,
  /** Results of libSQL's protocol instead of rqlite's; see db/sqlite/hrana-results.ts. */
  hrana: 128,
} as const;

const { varint, bytes } = wireType;
const kindResults = 1;
const kindSchemaChanged = 2;
const kindRepeated = 3;
const kindKeyReused = 4;
const kindConflict = 5;

const writer = new WireWriter();

/** Encodes an outcome, copying the results only once. */
export const encodeOutcome = (outcome: Outcome): Buffer => {
  writer.start();
  switch (outcome.kind) {
    case 'results':
      writer.varintField(1, kindResults);
      if (outcome.microseconds !== 0) writer.varintField(3, outcome.microseconds);
      if (outcome.error !== '') writer.stringField(4, outcome.error);
      return writer.finishWith(5, outcome.json);
    case 'schema-changed':
      writer.varintField(1, kindSchemaChanged);
      if (outcome.schemaIndex !== 0) writer.varintField(2, outcome.schemaIndex);
      return writer.finish();
    case 'repeated':
      writer.varintField(1, kindRepeated);
      if (outcome.error !== '') writer.stringField(4, outcome.error);
      if (outcome.json.length > 0) writer.bytesField(5, outcome.json);
      if (outcome.index !== 0) writer.varintField(6, outcome.index);
      if (outcome.lost) writer.varintField(7, 1);
      return writer.finish();
    case 'key-reused':
      writer.varintField(1, kindKeyReused);
      return writer.finish();
    case 'conflict':
      writer.varintField(1, kindConflict);
      return writer.finish();
    default:
      return unreachable(outcome);
  }
};

/**
 * Decodes an outcome. `json` is a view into `input`.
 * @throws CodedError `bad_request` for malformed input or an unknown kind
 */
export const decodeOutcome = (input: Uint8Array): Outcome => {
  const reader = new WireReader(input);
  let kind = 0;
  let schemaIndex = 0;
  let microseconds = 0;
  let error = '';
  let json: Uint8Array = noBytes;
  let index = 0;
  let lost = false;
  while (!reader.done) {
    const tag = reader.tag();
    switch (tag) {
      case tagOf(1, varint):
        kind = reader.varint();
        break;
      case tagOf(2, varint):
        schemaIndex = reader.varint();
        break;
      case tagOf(3, varint):
        microseconds = reader.varint();
        break;
      case tagOf(4, bytes):
        error = reader.string();
        break;
      case tagOf(5, bytes):
        json = reader.bytes();
        break;
      case tagOf(6, varint):
        index = reader.varint();
        break;
      case tagOf(7, varint):
        lost = reader.varint() !== 0;
        break;
      default:
        reader.skip(tag, 7);
    }
  }
  if (kind === kindResults) return { kind: 'results', json, error, microseconds };
  if (kind === kindSchemaChanged) return { kind: 'schema-changed', schemaIndex };
  if (kind === kindRepeated) return { kind: 'repeated', index, json, error, lost };
  if (kind === kindKeyReused) return { kind: 'key-reused' };
  if (kind === kindConflict) return { kind: 'conflict' };
  throw malformedMessage(`an outcome of kind ${kind}`);
};
