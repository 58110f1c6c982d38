// Builds the fastify application. A request passes its checks in the order given here.

import fastify, { type FastifyInstance, type FastifyRequest, type RouteOptions } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { andThen, callBack } from '#base/io/awaitable.ts';
import { registerWebSockets } from './connections/bounded-socket.ts';
import { RequestQueue } from './connections/request-queue.ts';
import { callSocketPath, callSubprotocol } from './hrana/call-messages.ts';
import { repeatableRoutes } from './hrana/repeatable-routes.ts';
import { hranaRoutes } from './hrana/routes.ts';
import { hranaSubprotocols } from './hrana/socket-session.ts';
import { registerOpenApi } from './openapi/document.ts';
import { Authenticator, type AuthOptions, recheckAccess } from './plugins/auth.ts';
import { dropInvalidContentType, registerBodyParser } from './plugins/bodies.ts';
import { createState, type Services } from './plugins/context.ts';
import { handleClientError, registerErrorHandler, stoppingError } from './plugins/errors.ts';
import { registerResponseHooks } from './plugins/responses.ts';
import { registerSchemas } from './plugins/schemas.ts';
import { checkCrossSite, checkTarget, type KnownHosts } from './plugins/security.ts';
import { apiSecurityHeaders } from './plugins/security-headers.ts';
import { aboutRoutes } from './routes/about.ts';
import { backupRoutes } from './routes/backup.ts';
import { changesRoutes } from './routes/changes.ts';
import { clusterRoutes } from './routes/cluster.ts';
import { consoleRoutes } from './routes/console.ts';
import { dbRoutes } from './routes/db.ts';
import { loadRoutes } from './routes/load.ts';
import { maintenanceRoutes } from './routes/maintenance.ts';
import { metricsRoutes } from './routes/metrics.ts';
import { queriesRoutes } from './routes/queries.ts';
import { statementStatisticsRoutes } from './routes/statement-statistics.ts';
import { statusRoutes } from './routes/status.ts';
import { transactionRoutes } from './routes/transactions.ts';
import { userRoutes } from './routes/users.ts';

export interface AppOptions extends AuthOptions {
  readonly hosts: KnownHosts;
  /** Should be random, so that the request ids of two processes differ. */
  readonly requestIdPrefix: string;
}

/** Attaches the application to the server of `services.listener`. */
export const startApp = async (services: Services, options: AppOptions): Promise<void> => {
  const app = createFastify(services, options.requestIdPrefix);
  await registerWebSockets(app, services.bodies.bytesMax, (url) =>
    url.startsWith(callSocketPath) ? [callSubprotocol] : hranaSubprotocols,
  );
  app.decorate('services', services);
  await registerChecks(app, options);
  registerBodyParser(app);
  registerSchemas(app);
  registerResponseHooks(app);
  registerErrorHandler(app);
  await registerOpenApi(app, services.version);
  registerRoutes(app);
  await app.ready();
};

/** Protects every route, including those of plugins that are registered later. */
const registerChecks = async (app: FastifyInstance, options: AppOptions): Promise<void> => {
  const securityHeaders = await apiSecurityHeaders;
  const authenticator = new Authenticator(options);
  app.decorateRequest('state');
  app.decorate('authenticateSocket', async (request: FastifyRequest, token: string | undefined) =>
    authenticator.check(request, token === undefined ? undefined : `Bearer ${token}`),
  );
  const checkRequest = (request: FastifyRequest) =>
    andThen(
      request.state.config.logsInLater === true
        ? undefined
        : authenticator.check(request, authorizationOf(request)),
      () => {
        checkCrossSite(request);
        if (app.services.awaitsCluster) restrictToMonitoring(request);
        dropInvalidContentType(request);
      },
    );
  app.addHook('onRequest', (request, reply, done) => {
    request.state = createState(request);
    reply.headers(securityHeaders);
    if (app.services.listener.phase === 'refusing') throw stoppingError();
    if (checkTarget(reply, options.hosts) === 'preflight') reply.code(204).send();
    else callBack(() => checkRequest(request), done);
  });
  // The body, or the audit log, may have taken long.
  app.addHook('preHandler', (request, _reply, done) => {
    recheckAccess(request);
    done();
  });
};

/** A browser adds its cached password to the handshake of any page's WebSocket. */
const authorizationOf = ({ ws, headers }: FastifyRequest): string | undefined =>
  ws && headers.origin !== undefined ? undefined : headers.authorization;

/** Also lists them in `app.routeList`. A route that declares no permissions fails the start. */
export const registerRoutes = (app: FastifyInstance): void => {
  const routes: RouteOptions[] = [];
  app.decorate('routeList', routes);
  app.addHook('onRoute', (route) => {
    invariant(
      route.config?.permissions !== undefined,
      `the route ${route.url} must declare its permissions`,
    );
    routes.push(route);
  });
  app.register(dbRoutes);
  app.register(transactionRoutes);
  app.register(hranaRoutes);
  app.register(repeatableRoutes);
  app.register(backupRoutes);
  app.register(changesRoutes);
  app.register(loadRoutes);
  app.register(maintenanceRoutes);
  app.register(statusRoutes);
  app.register(clusterRoutes);
  app.register(metricsRoutes);
  app.register(queriesRoutes);
  app.register(statementStatisticsRoutes);
  app.register(userRoutes);
  app.register(consoleRoutes);
  app.register(aboutRoutes);
};

const createFastify = (services: Services, idPrefix: string): FastifyInstance => {
  const { listener, connections, memory } = services;
  let requests = 0;
  const app: FastifyInstance = fastify({
    // A slow machine must not fail the start.
    pluginTimeout: 0,
    serverFactory: (handler) => {
      const queue = new RequestQueue(handler, connections, memory, listener.budgets, (error) =>
        services.onFault('', error),
      );
      return listener.server.on('request', (request, response) => queue.add(request, response));
    },
    genReqId: () => `${idPrefix}-${(++requests).toString(36)}`,
    clientErrorHandler: handleClientError,
    // No hooks run for a path that the router cannot decode. Route it again as an invalid target,
    // so that the refusal gets the usual headers and is counted.
    frameworkErrors: (_error, request, reply) => {
      request.raw.url = '*';
      app.routing(request.raw, reply.raw);
    },
    // HEAD would run a query or make a backup only to discard it.
    exposeHeadRoutes: false,
    // plugins/schemas.ts parses the query, after authentication.
    routerOptions: { querystringParser: () => ({}) },
  });
  return app;
};

const restrictToMonitoring = ({ state }: FastifyRequest): void => {
  if (['/status', '/metrics', '/readyz'].includes(state.path)) return;
  throw new CodedError('no_leader', 'The cluster has not formed yet', {
    applied: 'no',
    hint: 'GET /status shows what this node is waiting for.',
  });
};
