// The error codes that each route can return. The tests check every response against them.
import type { FastifyContextConfig } from 'fastify';
import type { ErrorCode } from '#base/errors.ts';
import { statusOf } from '#http/error-response.ts';
import { isBodyless } from '#http/plugins/bodies.ts';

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
export const pluginErrors = (
  {
    permissions = [],
    permissionsOptional = false,
    mutates = false,
    streamsBody = false,
  }: FastifyContextConfig,
  methods: readonly string[],
): readonly ErrorCode[] => {
  const codes: ErrorCode[] = [
    'bad_request',
    'unauthenticated',
    'too_many_attempts',
    'queue_full',
    'shutting_down',
    'internal',
  ];
  if ((permissions.length > 0 && !permissionsOptional) || mutates) codes.push('permission_denied');
  if (mutates) codes.push('audit_failed');
  if (!methods.every(isBodyless)) {
    codes.push('unsupported_media_type');
    if (!streamsBody) codes.push('body_too_large');
  }
  return codes;
};

export const errorsByStatus = (
  config: FastifyContextConfig,
  methods: readonly string[],
): ReadonlyMap<number, readonly ErrorCode[]> =>
  Map.groupBy(new Set([...pluginErrors(config, methods), ...(config.errors ?? [])]), statusOf);
