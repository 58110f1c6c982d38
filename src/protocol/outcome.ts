// The result of a command as reported by the writer, and its codec (outcome.proto).
import { OutcomeSchema } from './generated/outcome_pb.js';
import { decodeProto, encodeProto, malformedMessage, uint64 } from './protobuf.ts';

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

/** In the order of Outcome.Kind in outcome.proto, which starts at 1. */
const kinds = ['results', 'schema-changed', 'repeated', 'key-reused', 'conflict'] as const;

/** Encodes an outcome. */
export const encodeOutcome = (outcome: Outcome): Buffer =>
  encodeProto(OutcomeSchema, {
    ...outcome,
    kind: kinds.indexOf(outcome.kind) + 1,
    microseconds: uint64('microseconds' in outcome ? outcome.microseconds : 0),
    schemaIndex: uint64('schemaIndex' in outcome ? outcome.schemaIndex : 0),
    index: uint64('index' in outcome ? outcome.index : 0),
  });

/**
 * Decodes an outcome. `json` is a view into `input`.
 * @throws CodedError `bad_request` for malformed input or an unknown kind
 */
export const decodeOutcome = (input: Uint8Array): Outcome => {
  const message = decodeProto(OutcomeSchema, input);
  const { json, error, lost } = message;
  const kind = kinds[message.kind - 1];
  if (kind === undefined) throw malformedMessage(`an outcome of kind ${message.kind}`);
  switch (kind) {
    case 'results':
      return { kind, json, error, microseconds: Number(message.microseconds) };
    case 'schema-changed':
      return { kind, schemaIndex: Number(message.schemaIndex) };
    case 'repeated':
      return { kind, index: Number(message.index), json, error, lost };
    case 'key-reused':
    case 'conflict':
      return { kind };
  }
};
