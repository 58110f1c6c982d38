// The `schema` that a route declares, and the list of routes built from those declarations.
//
// These schemas feed the OpenAPI document, and the tests check every response against it. They are
// not given to fastify's validator: rqlite's flags, durations and exact integers need own parsers.

import type { FastifyInstance } from 'fastify';
import type { Permission } from '#auth/principal.ts';
import type { ErrorCode } from '#errors.ts';
import { statusOf } from '#http/error-response.ts';
import { isBodyless } from '#http/plugins/bodies.ts';
import { invariant } from '#invariant.ts';
import type { ParameterName } from './parameters.ts';

declare module 'fastify' {
  interface FastifyInstance {
    routeList: readonly RouteInfo[];
  }

  interface FastifySchema {
    summary?: string;
    /** The route belongs to libSQL's protocol, which has its own error format. */
    hrana?: boolean;
    /** The query parameters that have an effect. */
    parameters?: readonly ParameterName[];
    accepts?: RequestBody;
    /** The route honours Idempotency-Key. */
    idempotent?: boolean;
    /** Responses other than coded errors, by status. */
    responses?: Readonly<Record<number, ResponseBody>>;
    /** Errors of the handler. Those of the plugins are added by `pluginErrors`. */
    errors?: readonly ErrorCode[];
  }
}

export type RequestBody =
  | 'statements'
  | 'statementsOrText'
  | 'member'
  | 'file'
  | 'pipeline'
  | 'cursor';

/** A name in schemas.ts, or a kind of body that is not JSON. */
export type ResponseBody =
  | 'results'
  | 'statements'
  | 'transaction'
  | 'transactionEnd'
  | 'pipeline'
  | 'cursor'
  | 'node'
  | 'nodes'
  | 'queries'
  | 'user'
  | 'reload'
  | 'reaped'
  | 'report'
  | 'status'
  | 'document'
  | 'error'
  | 'text'
  | 'events'
  | 'file'
  | 'page'
  | 'asset'
  | 'none';

/** A route's `config` and `schema`, with defaults filled in. */
export interface RouteInfo {
  readonly path: string;
  readonly methods: readonly string[];
  readonly permissions: readonly Permission[];
  readonly anonymous: boolean;
  readonly mutates: boolean;
  readonly summary: string;
  readonly hrana: boolean;
  readonly parameters: readonly ParameterName[];
  readonly accepts: RequestBody | undefined;
  readonly idempotent: boolean;
  readonly responses: Readonly<Record<number, ResponseBody>>;
  readonly errors: readonly ErrorCode[];
}

/** Provides `app.routeList`. A route that declares no permissions fails the start. */
export const collectRoutes = (app: FastifyInstance): void => {
  const routes: RouteInfo[] = [];
  app.decorate('routeList', routes);
  app.addHook('onRoute', ({ url, method, config, schema = {} }) => {
    invariant(config?.permissions !== undefined, `the route ${url} must declare its permissions`);
    routes.push({
      path: url,
      methods: [method].flat(),
      permissions: config.permissions,
      anonymous: config.anonymous ?? false,
      mutates: config.mutates ?? false,
      summary: schema.summary ?? '',
      hrana: schema.hrana ?? false,
      parameters: schema.parameters ?? [],
      accepts: schema.accepts,
      idempotent: schema.idempotent ?? false,
      responses: schema.responses ?? {},
      errors: schema.errors ?? [],
    });
  });
};

/** Errors of every route that runs SQL. */
export const dataErrors = [
  'statement_refused',
  'no_leader',
  'not_leader',
  'unreachable',
  'timeout',
  'queue_full',
  'killed',
  'shutting_down',
  'not_ready',
  'database_locked',
  'replica_differs',
  'result_too_large',
  'schema_changed',
  'storage_failed',
] as const satisfies readonly ErrorCode[];

/** Additional errors of writes. */
export const writeErrors = [
  'statement_too_expensive',
  'key_reused',
  'leadership_lost',
  'disk_full',
] as const satisfies readonly ErrorCode[];

/** The errors that the plugins can return for a route, whatever its handler does. */
export const pluginErrors = (route: RouteInfo): readonly ErrorCode[] => {
  const codes: ErrorCode[] = [
    'bad_request',
    'unauthenticated',
    'too_many_attempts',
    'queue_full',
    'internal',
  ];
  if (route.permissions.length > 0 || route.mutates) codes.push('permission_denied');
  if (route.mutates) codes.push('audit_failed');
  if (!route.methods.every(isBodyless)) {
    codes.push('unsupported_media_type');
    if (route.accepts !== 'file') codes.push('body_too_large');
  }
  return codes;
};

export const errorsByStatus = (route: RouteInfo): ReadonlyMap<number, readonly ErrorCode[]> =>
  Map.groupBy(new Set([...pluginErrors(route), ...route.errors]), statusOf);
