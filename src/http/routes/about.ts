// Documents about the server itself: its licenses and its OpenAPI description.
import type { FastifyInstance } from 'fastify';
import { jsonType, prettyJson } from '#http/go-json.ts';
import { licenseText } from '#http/licenses.ts';
import { apiDocument } from '#http/openapi/document.ts';
import { toJson } from './replies.ts';

export const aboutRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'GET',
    url: '/licenses',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Lists the licenses of the included packages.',
      responses: { 200: 'text' },
    },
    handler: () => licenseText,
  });

  // Cached, because building it takes about 10 ms and any user may ask for it.
  let compact: string | undefined;
  let pretty: string | undefined;
  app.route({
    method: 'GET',
    url: '/openapi.json',
    config: { permissions: [] },
    schema: {
      summary: 'Returns this API as an OpenAPI document.',
      parameters: ['pretty'],
      responses: { 200: 'document' },
    },
    handler: (request, reply) => {
      compact ??= toJson(apiDocument(app.routeList, app.services.version));
      pretty ??= prettyJson(compact);
      reply.type(jsonType).send(request.state.parameters.pretty ? pretty : compact);
    },
  });
};
