// Validates each request against its route's schemas, and serializes what a handler returns.
// A schema is compiled when it is first used: all of them would add 0.3 s to a node's start.

import { isUtf8 } from 'node:buffer';
import { Ajv, type ErrorObject, type ValidateFunction } from 'ajv';
import buildSerializer from 'fast-json-stringify';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { type Static, type TSchema, type TUnsafe, Unsafe } from 'typebox';
import { CodedError } from '#base/errors.ts';
import { type Awaitable, andThen, callBack } from '#base/io/awaitable.ts';
import { ajvOptions, explainMismatch } from '#base/json/schema.ts';
import { JsonLimitError, jsonPieceLength, parseJsonSliced } from '#base/json/sliced-json.ts';
import { checkStrictJson } from '#base/json/strict-json.ts';
import { jsonDepthMax } from '#base/limits.ts';
import type { Sliced } from '#base/sliced.ts';
import {
  checkedQuery,
  explainQueryMismatch,
  parametersFrom,
  parseQuery,
  type Query,
  queryFormats,
  querySchema,
} from '#http/query-parameters.ts';
import { inSlices } from '#service/time-slices.ts';
import { bodyOf } from './bodies.ts';

const ajv = new Ajv({
  ...ajvOptions,
  formats: { ...queryFormats, unicode: (text: string) => text.isWellFormed() },
});

/** Must follow authentication, so that nothing is parsed for an unknown client. */
export const registerSchemas = (app: FastifyInstance): void => {
  app.setValidatorCompiler(({ schema, httpPart }) => (data: unknown) => {
    const error = firstMismatch(schema, data);
    return error === undefined ? true : { error: mismatchError(error, httpPart) };
  });
  app.setSerializerCompiler(({ schema }) => {
    let serialize: ((data: unknown) => string) | undefined;
    return (data) => {
      serialize ??= buildSerializer(schema as buildSerializer.Schema);
      return serialize(data);
    };
  });
  app.addHook('onRoute', (route) => {
    route.schema = { querystring: noParameters, ...route.schema };
  });
  app.addHook('preValidation', (request, _reply, done) => {
    if (hasQuery(request)) request.query = queryOf(request);
    if (request.state.takesJson) callBack(() => replaceBody(request), done);
    else done();
  });
  app.addHook('preHandler', (request, _reply, done) => {
    if (hasQuery(request)) request.state.parameters = parametersFrom(request.query as Query);
    done();
  });
};

const queryOf = ({ url, state, server }: FastifyRequest): Query => {
  const query = parseQuery(url.slice(state.path.length + 1));
  return server.services.rqliteHabits ? query : checkedQuery(query, state.config.runsSql === true);
};

const replaceBody = (request: FastifyRequest): Awaitable<void> =>
  andThen(inSlices(request.state.user, parseJsonBody(request)), (body) => {
    request.body = body;
  });

const hasQuery = ({ url, state }: FastifyRequest): boolean => url.length > state.path.length;

const deferredLists = new WeakSet<object>();

/**
 * Marks a list that may be too long to validate at once. Its items stay in the OpenAPI document,
 * but the code that reads the list must pass each one to {@link validated}.
 */
export const deferredList = <Item extends TSchema>(
  item: Item,
  maxItems: number,
): TUnsafe<unknown[]> => {
  const list = Unsafe<unknown[]>({ type: 'array', items: item, maxItems });
  deferredLists.add(list);
  return list;
};

const validators = new WeakMap<object, ValidateFunction>();

const compile = (schema: object): ValidateFunction => {
  const shallow = JSON.stringify(schema, (_key, value: object) =>
    deferredLists.has(value) ? { ...value, items: undefined } : value,
  );
  const validate = ajv.compile(shallow === JSON.stringify(schema) ? schema : JSON.parse(shallow));
  validators.set(schema, validate);
  return validate;
};

const firstMismatch = (schema: object, data: unknown): ErrorObject | undefined => {
  const validate = validators.get(schema) ?? compile(schema);
  return validate(data) ? undefined : validate.errors?.[0];
};

/**
 * Validates a message, or an item of a {@link deferredList}.
 *
 * @param path the JSON pointer of `data`, for the error
 * @throws CodedError `bad_request`
 */
export const validated = <Schema extends TSchema>(
  schema: Schema,
  data: unknown,
  path = '',
): Static<Schema> => {
  const error = firstMismatch(schema, data);
  if (error !== undefined)
    throw mismatchError({ ...error, instancePath: path + error.instancePath }, 'body');
  return data as Static<Schema>;
};

const noParameters = querySchema();

const mismatchError = (error: ErrorObject, part: string | undefined): CodedError => {
  if (part === 'querystring') return new CodedError('bad_request', explainQueryMismatch(error));
  const reason = explainMismatch(error);
  return part === 'body' ? invalidBody(reason) : new CodedError('bad_request', reason);
};

/** The prefix is rqlite's. */
const invalidBody = (reason: string): CodedError =>
  new CodedError('bad_request', `invalid JSON: ${reason}`);

/** No body counts as an empty object. @throws CodedError `bad_request` */
export function* parseJsonBody(request: FastifyRequest, body = bodyOf(request)): Sliced<unknown> {
  if (body.length === 0) return {};
  if (!isUtf8(body)) throw invalidBody('the body must be UTF-8');
  const text = body.toString();
  // Parsers disagree on which duplicate key wins. The check is too slow for libSQL's statements.
  if (request.state.config.hrana !== true) {
    if (body.length > jsonPieceLength)
      throw invalidBody(`this body may have at most ${jsonPieceLength} bytes`);
    const syntax = checkStrictJson(text, jsonDepthMax);
    if (syntax.kind === 'fault') throw invalidBody(syntax.reason);
  }
  try {
    return yield* parseJsonSliced(text);
  } catch (error) {
    throw invalidBody(error instanceof JsonLimitError ? error.message : 'the body must be JSON');
  }
}
