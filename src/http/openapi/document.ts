// The OpenAPI document, which @fastify/swagger builds from the routes' schemas. This module adds
// what a route declares in its `config`: permissions, errors and a body that it parses itself.
import swagger, { type SwaggerTransform, type SwaggerTransformObject } from '@fastify/swagger';
import type { FastifyInstance } from 'fastify';
import { errorDescriptions } from '#base/errors.ts';
import { isBodyless } from '#http/plugins/bodies.ts';
import { errorsByStatus } from './route-errors.ts';
import { type Content, errorBody } from './schemas.ts';

/** Provides `app.swagger()`. Must precede the routes. */
export const registerOpenApi = async (app: FastifyInstance, version: string): Promise<void> => {
  app.addSchema({ $id: 'error', ...errorBody });
  await app.register(swagger, {
    openapi: {
      openapi: '3.1.0',
      info: {
        title: 'Stockade',
        version,
        description:
          'Replicated SQLite, compatible with rqlite. Flags are true when present; durations are written as in Go (1m30s). Unknown paths are 404, other methods 405, both with the body of an error.',
      },
      components: {
        securitySchemes: {
          basic: { type: 'http', scheme: 'basic' },
          token: { type: 'http', scheme: 'bearer' },
          // New in OpenAPI 3.1, and missing from the plugin's types.
          certificate: { type: 'mutualTLS' } as never,
        },
      },
    },
    refResolver: { buildLocalReference: ({ $id }) => $id as string },
    exposeHeadRoutes: true,
    transform: describeRoute,
    transformObject: separateMethods,
  });
};

const describeRoute: SwaggerTransform = ({ schema, url, route }) => {
  const { config = {} } = route;
  const { permissions = [], anonymous = false, hrana = false, rawBody } = config;
  const response = { ...(schema.response as Record<number, Partial<Content>>) };
  for (const [status, codes] of hrana ? [] : errorsByStatus(config, [route.method].flat())) {
    const error = { allOf: [{ $ref: 'error#' }, { properties: { code: { enum: codes } } }] };
    response[status] = {
      description: codes.map((code) => errorDescriptions[code]).join(' '),
      // One status can have both a plain body and a coded error.
      content: { ...response[status]?.content, 'application/json': { schema: error } },
    };
  }
  const security = ['basic', 'token', 'certificate'].map((scheme) => ({ [scheme]: permissions }));
  const description =
    permissions.length === 0 || config.permissionsOptional === true
      ? 'For any user.'
      : `Needs the permission ${permissions.join(' and ')}.`;
  return {
    url,
    schema: {
      ...schema,
      ...(rawBody !== undefined && { body: rawBody }),
      description,
      security: anonymous ? [...security, {}] : security,
      response,
    },
  };
};

/** The methods of a route share one operation. Each needs its own id, and GET has no body. */
const separateMethods: SwaggerTransformObject = (document) => {
  if (!('openapiObject' in document)) return document.swaggerObject;
  for (const [path, item] of Object.entries(document.openapiObject.paths ?? {})) {
    const operations = item as Record<string, object>;
    const name = path.replaceAll(/\W+(\w?)/g, (_all, letter: string) => letter.toUpperCase());
    for (const [method, operation] of Object.entries(operations)) {
      operations[method] = {
        ...operation,
        operationId: `${method}${name}${path.endsWith('/') ? 'Index' : ''}`,
        ...(isBodyless(method.toUpperCase()) && { requestBody: undefined }),
      };
    }
  }
  return document.openapiObject;
};
