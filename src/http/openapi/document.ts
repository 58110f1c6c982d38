// Builds the OpenAPI document from the schemas that the routes declare.
import { errorDescriptions } from '#errors.ts';
import { isBodyless } from '#http/plugins/bodies.ts';
import { type ParameterForm, type ParameterName, parameterList } from './parameters.ts';
import {
  errorsByStatus,
  type RequestBody,
  type ResponseBody,
  type RouteInfo,
} from './route-schema.ts';
import { schemas } from './schemas.ts';

type Json = Readonly<Record<string, unknown>>;

const reference = (name: string): Json => ({ $ref: `#/components/schemas/${name}` });

const json = (schema: Json): Json => ({ 'application/json': { schema } });

/** Go's duration syntax, without its range check. */
const durationPattern = '^[+-]?(?:0|(?:(?:[0-9]+[.]?[0-9]*|[.][0-9]+)(?:ns|us|µs|μs|ms|s|m|h))+)$';

const schemaOfForm = (form: ParameterForm): Json => {
  if (form === 'integer') return { type: 'integer' };
  if (form === 'duration') {
    return { type: 'string', maxLength: 64, pattern: durationPattern, examples: ['1m30s'] };
  }
  if (form === 'statement') return { type: 'string', minLength: 1 };
  // Not an enum: case is ignored, and unknown values mean the default.
  return form === 'flag' || form === 'text'
    ? { type: 'string' }
    : { type: 'string', examples: form };
};

const parametersOf = (names: readonly ParameterName[]): readonly Json[] =>
  names.map((name) => {
    const { form, effect } = parameterList[name];
    const flag = form === 'flag' ? { allowEmptyValue: true } : {};
    return { name, in: 'query', description: effect, ...flag, schema: schemaOfForm(form) };
  });

const keyHeader: Json = {
  name: 'Idempotency-Key',
  in: 'header',
  description: 'A write that is repeated with the same key is applied once.',
  schema: { type: 'string', pattern: '^[!-~]{1,128}$' },
};

const assets = ['text/css', 'text/javascript', 'image/svg+xml'].map(
  (media) => [media, { schema: { type: 'string' } }] as const,
);

const contentOf = (body: ResponseBody): Json | undefined => {
  if (body === 'none') return undefined;
  if (body === 'text') return { 'text/plain': { schema: { type: 'string' } } };
  if (body === 'page') return { 'text/html': { schema: { type: 'string' } } };
  if (body === 'asset') return Object.fromEntries(assets);
  if (body === 'events') return { 'text/event-stream': { schema: { type: 'string' } } };
  if (body !== 'file') return json(reference(body));
  return {
    'application/octet-stream': { schema: { type: 'string', format: 'binary' } },
    'application/sql': { schema: { type: 'string' } },
  };
};

const responsesOf = (route: RouteInfo): Json => {
  const responses: Record<string, Json> = {};
  for (const [status, body] of Object.entries(route.responses)) {
    const content = contentOf(body);
    const description =
      body === 'none' && Number(status) === 301 ? 'The leader is elsewhere.' : route.summary;
    responses[status] = { description, ...(content === undefined ? {} : { content }) };
  }
  if (route.hrana) {
    const description = 'The request failed as a whole.';
    return { ...responses, default: { description, content: json(reference('HranaError')) } };
  }
  for (const [status, codes] of errorsByStatus(route)) {
    const error = {
      allOf: [reference('error'), { properties: { code: { enum: codes } } }],
    };
    const description = codes.map((code) => errorDescriptions[code]).join(' ');
    const existing = responses[String(status)];
    // One status can have both a plain body and a coded error.
    responses[String(status)] = {
      description:
        existing === undefined ? description : `${String(existing['description'])} ${description}`,
      content: { ...(existing?.['content'] as Json | undefined), ...json(error) },
    };
  }
  return responses;
};

const requestContent: Readonly<Record<RequestBody, Json>> = {
  statements: json(reference('Request')),
  statementsOrText: { ...json(reference('Request')), 'text/plain': { schema: { type: 'string' } } },
  pipeline: json(reference('PipelineRequest')),
  cursor: json(reference('CursorRequest')),
  member: json({ type: 'object', properties: { id: { type: ['string', 'null'] } } }),
  file: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
};

const requestBodyOf = ({ accepts }: RouteInfo, method: string): Json =>
  accepts === undefined || isBodyless(method)
    ? {}
    : { requestBody: { content: requestContent[accepts] } };

/** Converts a route pattern to OpenAPI syntax. */
const pathOf = ({ path }: RouteInfo): string => path.replace(':id', '{id}');

const pathParameter: Json = {
  name: 'id',
  in: 'path',
  required: true,
  description: 'The id of a request or a transaction, or the name of a file.',
  schema: { type: 'string' },
};

const securityOf = (route: RouteInfo): readonly Json[] => {
  const schemes = [
    { basic: route.permissions },
    { token: route.permissions },
    { certificate: route.permissions },
  ];
  return route.anonymous ? [...schemes, {}] : schemes;
};

const operationOf = (route: RouteInfo, method: string): Json => ({
  operationId: `${method.toLowerCase()}${route.path.replaceAll(/\W+(\w)/g, (_all, letter: string) => letter.toUpperCase())}`,
  summary: route.summary,
  description:
    route.permissions.length === 0
      ? 'For any user.'
      : `Needs the permission ${route.permissions.join(' and ')}.`,
  security: securityOf(route),
  parameters: [
    ...(route.path.includes('/:id') ? [pathParameter] : []),
    ...parametersOf(route.parameters),
    ...(route.idempotent ? [keyHeader] : []),
  ],
  ...requestBodyOf(route, method),
  responses: responsesOf(route),
});

export const apiDocument = (routes: readonly RouteInfo[], version: string): Json => {
  const paths: Record<string, Json> = {};
  for (const route of routes) {
    const operations = route.methods.map((method) => [
      method.toLowerCase(),
      operationOf(route, method),
    ]);
    const path = pathOf(route);
    paths[path] = { ...paths[path], ...Object.fromEntries(operations) };
  }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Stockade',
      version,
      description:
        'Replicated SQLite, compatible with rqlite. Flags are true when present; durations are written as in Go (1m30s). Unknown paths are 404, other methods 405, both with the body of an error.',
    },
    paths,
    components: {
      schemas,
      securitySchemes: {
        basic: { type: 'http', scheme: 'basic' },
        token: { type: 'http', scheme: 'bearer' },
        certificate: { type: 'mutualTLS' },
      },
    },
  };
};
