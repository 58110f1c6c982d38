// JSON Schemas of request and response bodies. The HTTP tests validate every response against them,
// so an undocumented key fails a test.

import { forwardKinds } from '#protocol/forward.ts';

type Json = Readonly<Record<string, unknown>>;

const string = { type: 'string' };
const integer = { type: 'integer' };
const boolean = { type: 'boolean' };

const scalar = { type: ['string', 'number', 'boolean', 'null'] };
/** A BLOB with `blob_array`. */
const octets = { type: 'array', items: { type: 'integer', minimum: 0, maximum: 255 } };
const value = { anyOf: [scalar, octets] };
const strings = { type: 'array', items: string };
const count = { type: 'integer', minimum: 0 };

/** An object with these keys and no others. */
const closedObject = (required: readonly string[], properties: Json): Json => ({
  type: 'object',
  required,
  properties,
  additionalProperties: false,
});

const baton = {
  type: ['string', 'null'],
  description: 'Continues a stream; null if there is none.',
};
/** The parts of a Hrana message are left to its specification. */
const hranaObjects = {
  type: 'array',
  items: { type: 'object' },
  externalDocs: { url: 'https://github.com/tursodatabase/libsql/blob/main/docs/HRANA_3_SPEC.md' },
};

/** Request and response bodies, by their names in the document. */
export const schemas: Json = {
  error: closedObject(['error', 'code', 'requestId'], {
    error: { ...string, description: 'What happened, and what to do.' },
    code: { ...string, description: 'Never changes its meaning; see docs/reference/errors.md.' },
    requestId: string,
    applied: { enum: ['no', 'yes', 'unknown'], description: 'Whether the write was applied.' },
    sequence_number: { ...integer, description: 'Identifies a write that is still queued.' },
  }),
  Request: {
    type: 'array',
    description: 'SQL strings, or arrays of a SQL string and its parameters.',
    minItems: 1,
    items: {
      oneOf: [string, { type: 'array', prefixItems: [string], minItems: 1 }],
    },
  },
  results: closedObject(['results'], {
    results: { type: 'array', items: { $ref: '#/components/schemas/Result' } },
    error: string,
    time: { type: 'number' },
    sequence_number: integer,
    raft_index: integer,
    code: string,
    requestId: string,
    applied: { enum: ['yes'] },
  }),
  Result: closedObject([], {
    last_insert_id: integer,
    rows_affected: integer,
    columns: strings,
    types: { anyOf: [strings, { type: 'object', additionalProperties: string }] },
    values: { type: 'array', items: { type: 'array', items: value } },
    rows: { type: ['array', 'null'], items: { type: 'object', additionalProperties: value } },
    error: string,
    time: { type: 'number' },
  }),
  statements: closedObject(['results'], {
    results: {
      type: 'array',
      items: closedObject(['original'], { original: string, rewritten: string, error: string }),
    },
    time: { type: 'number' },
  }),
  transaction: closedObject(['id', 'idle_ms', 'total_ms', 'block_ms'], {
    id: string,
    idle_ms: { ...count, description: 'The idle timeout of the transaction.' },
    total_ms: { ...count, description: 'The maximum duration of the transaction.' },
    block_ms: { ...count, description: 'How long it may block other writes.' },
  }),
  transactionEnd: closedObject(['state'], {
    state: { enum: ['committed', 'rolled_back'] },
    raft_index: integer,
  }),
  node: closedObject(['id', 'addr', 'version', 'voter', 'reachable', 'leader'], {
    id: string,
    api_addr: string,
    addr: string,
    version: string,
    voter: boolean,
    reachable: boolean,
    leader: boolean,
    time: { type: 'number' },
    time_s: string,
    error: string,
  }),
  nodes: {
    anyOf: [
      { type: 'object', additionalProperties: { $ref: '#/components/schemas/node' } },
      closedObject(['nodes'], {
        nodes: { type: 'array', items: { $ref: '#/components/schemas/node' } },
      }),
    ],
  },
  queries: closedObject(['queries'], {
    queries: {
      type: 'array',
      items: closedObject(['id', 'user', 'address', 'kind', 'text', 'statements', 'ms', 'state'], {
        id: string,
        user: string,
        address: string,
        kind: { enum: forwardKinds },
        text: string,
        statements: count,
        ms: count,
        state: {
          enum: ['waiting', 'authorizing', 'reading', 'executing', 'proposed', 'forwarded'],
        },
      }),
    },
  }),
  user: closedObject(['user', 'permissions'], { user: string, permissions: strings }),
  reload: closedObject(['added', 'removed', 'changed', 'revoked_tokens', 'connections_cut'], {
    added: strings,
    removed: strings,
    changed: strings,
    revoked_tokens: strings,
    connections_cut: count,
  }),
  reaped: closedObject(['snapshots_reaped', 'wals_checkpointed'], {
    snapshots_reaped: count,
    wals_checkpointed: count,
  }),
  report: {
    type: 'object',
    description: 'docs/reference/http.md has the keys.',
    required: ['leader'],
    properties: { leader: string, term: count, running: boolean, content_error: string },
  },
  status: {
    description: 'An object or, with the parameter key, the value at that path.',
  },
  PipelineRequest: {
    type: 'object',
    required: ['requests'],
    properties: { baton, requests: hranaObjects },
  },
  pipeline: closedObject(['baton', 'base_url', 'results'], {
    baton,
    base_url: { type: 'null' },
    results: hranaObjects,
  }),
  CursorRequest: {
    type: 'object',
    required: ['batch'],
    properties: {
      baton,
      batch: { type: 'object', required: ['steps'], properties: { steps: hranaObjects } },
    },
  },
  cursor: { description: 'Lines of JSON: the baton, then the entries of the cursor.' },
  HranaError: closedObject(['message', 'code', 'error'], {
    message: string,
    code: { ...string, description: 'See docs/guides/orms.md.' },
    error: string,
  }),
  document: { type: 'object', required: ['openapi', 'info', 'paths', 'components'] },
};
