// GET /openapi.json: the API as a document that programs read.
import { apiDocument } from '#http/api-document.ts';
import { jsonAnswer, type OrdinaryAnswer, type OrdinaryRoute, type Route } from '#http/route.ts';

/** The route, which tells of all the others and of itself. */
export const openapiFor = (others: readonly Route[]): OrdinaryRoute => {
  /** It takes some 10 ms, and any user may ask for it. */
  const made = new Map<string, OrdinaryAnswer>();
  const route: OrdinaryRoute = {
    kind: 'ordinary',
    path: '/openapi.json',
    methods: ['GET'],
    permissions: [],
    anonymous: false,
    changes: false,
    media: [],
    about: {
      summary: 'The API as an OpenAPI document.',
      parameters: ['pretty'],
      answers: { 200: 'document' },
      errors: [],
      large: true,
    },
    handle: ({ parameters: { pretty } }, { version }) => {
      const form = `${version} ${pretty}`;
      const answer = made.get(form) ?? jsonAnswer(apiDocument([...others, route], version), pretty);
      made.set(form, answer);
      return Promise.resolve(answer);
    },
  };
  return route;
};
