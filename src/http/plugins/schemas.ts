// Validates each request against its route's schemas, and serializes what a handler returns.
// A schema is compiled when it is first used: all of them would add 0.3 s to a node's start.

import { isUtf8 } from 'node:buffer';
import { Ajv, type ErrorObject } from 'ajv';
import buildSerializer from 'fast-json-stringify';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Static, TSchema } from 'typebox';
import { CodedError } from '#errors.ts';
import { isTooDeep } from '#http/json-scan.ts';
import {
  explainQueryMismatch,
  parametersFrom,
  parseQuery,
  type Query,
  queryFormats,
  querySchema,
} from '#http/query-parameters.ts';
import { ajvOptions, explainMismatch } from '#json/schema.ts';
import { checkStrictJson } from '#json/strict-json.ts';
import { jsonDepthMax } from '#limits.ts';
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
    if (hasQuery(request))
      request.query = parseQuery(request.url.slice(request.state.path.length + 1));
    if (request.state.takesJson) request.body = parseJsonBody(request);
    done();
  });
  app.addHook('preHandler', (request, _reply, done) => {
    if (hasQuery(request)) request.state.parameters = parametersFrom(request.query as Query);
    done();
  });
};

const hasQuery = ({ url, state }: FastifyRequest): boolean => url.length > state.path.length;

const firstMismatch = (schema: object, data: unknown): ErrorObject | undefined => {
  const validate = ajv.compile(schema);
  return validate(data) ? undefined : validate.errors?.[0];
};

/** Validates what did not come as a request's body. @throws CodedError `bad_request` */
export const validated = <Schema extends TSchema>(
  schema: Schema,
  data: unknown,
): Static<Schema> => {
  const error = firstMismatch(schema, data);
  if (error !== undefined) throw mismatchError(error, 'body');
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
export const parseJsonBody = (request: FastifyRequest, body = bodyOf(request)): unknown => {
  if (body.length === 0) return {};
  if (!isUtf8(body)) throw invalidBody('the body must be UTF-8');
  if (isTooDeep(body, jsonDepthMax)) throw invalidBody(`nested deeper than ${jsonDepthMax}`);
  const text = body.toString();
  // Parsers disagree on which duplicate key wins. The check is too slow for libSQL's statements.
  if (request.state.config.hrana !== true) {
    const syntax = checkStrictJson(text, jsonDepthMax);
    if (syntax.kind === 'fault') throw invalidBody(syntax.reason);
  }
  try {
    return JSON.parse(text);
  } catch {
    throw invalidBody('the body must be JSON');
  }
};
