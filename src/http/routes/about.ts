// Documents about the server itself: its licenses and its OpenAPI description.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { prettyJson } from '#http/go-json.ts';
import { licenseText } from '#http/licenses.ts';
import { textOf } from '#http/openapi/schemas.ts';
import { querySchema } from '#http/query-parameters.ts';
import { sendJson } from './replies.ts';

export const aboutRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/licenses',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Lists the licenses of the included packages.',
      response: { 200: textOf('The list.', 'text/plain') },
    },
    handler: async () => licenseText,
  });

  // Cached, because any user may ask for it and indenting it takes milliseconds.
  let document: { readonly compact: Buffer; readonly pretty: Buffer } | undefined;
  app.route({
    method: 'GET',
    url: '/openapi.json',
    config: { permissions: [] },
    schema: {
      summary: 'Returns this API as an OpenAPI document.',
      querystring: querySchema('pretty'),
      response: {
        200: Type.Object(
          { openapi: Type.String() },
          { description: 'This document.', additionalProperties: true },
        ),
      },
    },
    handler: async (request, reply) => {
      if (document === undefined) {
        const json = JSON.stringify(app.swagger());
        document = { compact: Buffer.from(json), pretty: Buffer.from(prettyJson(json)) };
      }
      return sendJson(reply, document[request.state.parameters.pretty ? 'pretty' : 'compact']);
    },
  });
};
