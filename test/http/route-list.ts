// The routes that the application registers, for tests that cover all of them.
import fastify from 'fastify';
import { registerRoutes } from '#http/app.ts';

const app = fastify({ exposeHeadRoutes: false, pluginTimeout: 0 });
registerRoutes(app);
await app.ready();

/** Without the routes of Hrana, which have their own error format and their own tests. */
export const routes = app.routeList.filter(({ hrana }) => !hrana);

/** The methods of each path, as an Allow header lists them. */
export const methodsByPath: ReadonlyMap<string, string> = new Map(
  [...Map.groupBy(routes, ({ path }) => path)].map(([path, group]) => [
    path,
    group.flatMap(({ methods }) => methods).join(', '),
  ]),
);
