// The routes that the application registers, for tests that cover all of them.
import fastify, { type FastifyContextConfig } from 'fastify';
import { registerRoutes } from '#http/app.ts';
import { registerOpenApi } from '#http/openapi/document.ts';
import { registerSchemas } from '#http/plugins/schemas.ts';
import type { Permission } from '#security/auth/principal.ts';

const app = fastify({ exposeHeadRoutes: false, pluginTimeout: 0 });
registerSchemas(app);
await registerOpenApi(app, '0.0.0');
registerRoutes(app);
await app.ready();

export const apiDocument: unknown = JSON.parse(JSON.stringify(app.swagger()));

/** A route's `config`, and what tests need of its `schema`. */
export interface RouteInfo extends FastifyContextConfig {
  readonly path: string;
  readonly methods: readonly string[];
  readonly permissions: readonly Permission[];
  /** The query parameters that have an effect. */
  readonly parameters: readonly string[];
  /** The responses other than coded errors, by status. */
  readonly responses: Readonly<Record<number, object>>;
  /** The body is validated by a schema. */
  readonly takesJson: boolean;
}

/** Without the routes of Hrana, which have their own error format and their own tests. */
export const routes: readonly RouteInfo[] = app.routeList
  .filter(({ config }) => config?.hrana !== true)
  .map(({ url, method, config, schema = {} }) => ({
    permissions: [],
    ...config,
    path: url,
    methods: [method].flat(),
    parameters: Object.keys((schema.querystring as { properties: object }).properties),
    responses: schema.response as RouteInfo['responses'],
    takesJson: schema.body !== undefined,
  }));

const sqlPermissions: readonly Permission[] = ['query', 'execute', 'transaction', 'load'];

/** The paths that can take SQL, which shows in the permissions that they need. */
export const sqlPaths: readonly string[] = [
  ...new Set(
    app.routeList
      .filter(({ config }) =>
        (config?.webSocket ?? config)?.permissions?.some((one) => sqlPermissions.includes(one)),
      )
      .map(({ url }) => url),
  ),
];

/** The methods of each path, as an Allow header lists them. */
export const methodsByPath: ReadonlyMap<string, string> = new Map(
  [...Map.groupBy(routes, ({ path }) => path)].map(([path, group]) => [
    path,
    group.flatMap(({ methods }) => methods).join(', '),
  ]),
);
