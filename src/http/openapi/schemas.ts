// Schemas that several routes share. The HTTP tests validate every response against its schema, so
// an undocumented key fails a test, also in a body that a handler renders itself.
import * as Type from 'typebox';
import { closedObject } from '#base/json/shapes.ts';

/** A body that has a schema for each of its media types. */
export interface Content {
  readonly description: string;
  readonly content: Readonly<Record<string, { readonly schema: Type.TSchema }>>;
}

/** A body that is not JSON. */
export const textOf = (description: string, ...mediaTypes: readonly string[]): Content => ({
  description,
  content: Object.fromEntries(mediaTypes.map((type) => [type, { schema: Type.String() }])),
});

/** A response without a body. */
export const empty = (description: string): Type.TUnsafe<undefined> =>
  Type.Unsafe({ type: 'null', description });

export const redirected = empty('With redirect: the leader is elsewhere.');

export const errorBody = closedObject({
  error: Type.String({ description: 'What happened, and what to do.' }),
  code: Type.String({ description: 'Never changes its meaning; see docs/reference/errors.md.' }),
  requestId: Type.String(),
  applied: Type.Optional(
    Type.Enum(['no', 'yes', 'unknown'], { description: 'Whether the write was applied.' }),
  ),
  sequence_number: Type.Optional(
    Type.Integer({ description: 'Identifies a write that is still queued.' }),
  ),
  statement: Type.Optional(
    closedObject({
      line: Type.Integer({ description: 'Where a load that ran as a write has failed.' }),
      reason: Type.String(),
    }),
  ),
});

export const idempotencyHeader = Type.Object({
  'idempotency-key': Type.Optional(
    Type.String({
      description: 'A write that is repeated with the same key is applied once.',
      // Node joins repeated headers with ", ".
      title: 'one header of 1 to 128 printable characters without spaces',
      pattern: '^[!-~]{1,128}$',
    }),
  ),
});

const statementList = Type.Array(
  Type.Union([Type.String(), Type.Array(Type.Unknown(), { minItems: 1 })]),
  { minItems: 1 },
);

export const statementsBody: Content = {
  description: 'SQL strings, or arrays of a SQL string and its parameters.',
  content: { 'application/json': { schema: statementList } },
};

export const statementsOrTextBody: Content = {
  ...statementsBody,
  content: { ...statementsBody.content, 'text/plain': { schema: Type.String() } },
};

const strings = Type.Array(Type.String());

/** The array is a BLOB with `blob_array`. */
const value = Type.Union([
  { type: ['string', 'number', 'boolean', 'null'] },
  Type.Array(Type.Integer({ minimum: 0, maximum: 255 })),
]);

/** Every key is optional. */
const result = closedObject(
  {
    last_insert_id: Type.Integer(),
    rows_affected: Type.Integer(),
    columns: strings,
    types: Type.Union([strings, Type.Record(Type.String(), Type.String())]),
    values: Type.Union([Type.Array(Type.Array(value)), Type.Null()]),
    rows: Type.Union([Type.Array(Type.Record(Type.String(), value)), Type.Null()]),
    error: Type.String(),
    time: Type.Number(),
  },
  { required: [] },
);

export const results = closedObject(
  {
    results: Type.Array(result),
    error: Type.String(),
    time: Type.Number(),
    sequence_number: Type.Integer(),
    raft_index: Type.Integer(),
    code: Type.String(),
    requestId: Type.String(),
    applied: Type.Literal('yes'),
  },
  { description: 'One result for each statement that ran.', required: ['results'] },
);
