// GET /status for operators, and /readyz for load balancers.

import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { formatGoDuration } from '#base/text/duration.ts';
import { leaderContactElectionsMax, leaderContactTimeoutMsMin } from '#http/limits.ts';
import { textOf } from '#http/openapi/schemas.ts';
import { principalOf } from '#http/plugins/auth.ts';
import type { Services } from '#http/plugins/context.ts';
import { querySchema } from '#http/query-parameters.ts';
import type { WriteQueue } from '#http/queue/write-queue.ts';
import { expiryStatus, readyLines } from '#security/tls/certificate-expiry.ts';
import { leaderSilentMs } from '#service/backend.ts';
import { catchUp, sendJson, toJson } from './replies.ts';

export const statusRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/status',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Describes this node.',
      querystring: querySchema('key', 'pretty'),
      response: {
        200: Type.Unknown({ description: 'An object or, with key, the value at that path.' }),
      },
    },
    handler: async (request, reply) => {
      const { key } = request.state.parameters;
      const isAdmin = principalOf(request).may('admin');
      const document = withHttpStatus(await app.services.backend.status(), app.services, isAdmin);
      if (key === undefined) return sendJson(reply, toJson(document));
      // As in rqlite, a part has sorted keys and ignores ?pretty.
      const part = sortKeys(valueAtPath(document, key.split('.')));
      return sendJson(reply, Buffer.from(toJson(part)));
    },
  });

  // HAProxy checks with OPTIONS by default, and `wget --spider` with HEAD.
  app.route({
    method: ['GET', 'HEAD', 'OPTIONS'],
    url: '/readyz',
    config: { permissions: ['ready'], anonymous: true, permissionsOptional: true },
    schema: {
      summary: 'Reports whether this node is ready. The details need the permission ready.',
      querystring: querySchema('leader', 'noleader', 'sync', 'linger', 'timeout'),
      response: {
        200: textOf('The node is ready.', 'text/plain'),
        503: textOf('It is not.', 'text/plain'),
      },
    },
    handler: async (request, reply) => {
      const { listener, backend } = app.services;
      listener.lingers ||= 'linger' in (request.query as object);
      const { noLeader, sync } = request.state.parameters;
      const seesDetails = request.state.login?.principal.may('ready') === true;
      // Other clients may not cause traffic between the nodes.
      const maySync = sync && seesDetails;
      const readiness = await readinessChecks(
        app.services,
        noLeader,
        maySync ? () => catchUp(request) : undefined,
      );
      const mustLead = 'leader' in (request.query as object);
      const role = backend.view.role === 'leader' ? '[+]role ok' : '[+]role is not leader';
      const checks = mustLead ? [...readiness, role] : readiness;
      const ready = checks.every(hasPassed);
      reply.code(ready ? 200 : 503);
      if (seesDetails) return checks.join('\n');
      if (!ready && app.services.awaitsCluster) return 'not ready: waiting for the other nodes';
      // haproxy.cfg looks for these words.
      if (!ready && backend.viewAgeMs() > leaderContactTimeoutMsMin)
        return 'not ready: node is silent';
      if (!ready) return 'not ready';
      // haproxy.cfg looks for these too.
      return mustLead ? 'ready: leader' : 'ready';
    },
  });
};

const hasPassed = (check: string): boolean => check.endsWith(' ok');

/** The first check of /readyz that fails, or an empty string. */
export const notReadyReason = async (services: Services): Promise<string> => {
  const checks = await readinessChecks(services);
  return checks.find((check) => !hasPassed(check))?.replace('[+]', '') ?? '';
};

/** One line per check in rqlite's format, up to the first that fails. */
const readinessChecks = async (
  services: Services,
  noLeader = false,
  sync?: () => Promise<unknown>,
): Promise<readonly string[]> => {
  const { view, electionMs } = services.backend;
  const lines = ['[+]node ok', ...readyLines(services.certificateExpiries(), services.wallMs())];
  if (services.backend.readerFailure?.()) return [...lines, '[+]readers cannot start'];
  if (services.listener.phase !== 'serving') return [...lines, '[+]node is stopping'];
  if (noLeader) return lines;
  if (services.awaitsCluster) {
    const { waiting } = await services.backend.status();
    return [...lines, `[+]cluster not formed (${String(waiting)})`];
  }
  if (view.leader === undefined && view.role !== 'leader') {
    return [...lines, '[+]leader does not exist'];
  }
  if (
    leaderSilentMs(services.backend) >
    Math.max(leaderContactTimeoutMsMin, leaderContactElectionsMax * electionMs)
  ) {
    return [
      ...lines,
      '[+]leader not contactable: the leader or the local node process is not responding',
    ];
  }
  lines.push('[+]leader ok');
  if (!view.ready) return [...lines, '[+]store not ready'];
  lines.push('[+]store ok');
  if (sync !== undefined) {
    try {
      await sync();
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      const reason = error.code === 'timeout' ? 'timeout' : `failed (${error.message})`;
      return [...lines, `[+]sync ${reason}`];
    }
    lines.push('[+]sync ok');
  }
  return [...lines, '[+]db ok'];
};

/** Adds the API server's part after `store`, where rqlite has it. */
const withHttpStatus = (
  nodeStatus: Record<string, unknown>,
  services: Services,
  isAdmin: boolean,
): Readonly<Record<string, unknown>> => {
  const http = {
    bind_addr: services.listener.address,
    auth: 'enabled',
    tls: { enabled: 'true' },
    ...allowedOrigins(services),
    ...(services.rqliteHabits && { loosened_by: 'compat.rqlite' }),
    queue: queueStatus(services.queue, isAdmin),
  };
  const { archive } = nodeStatus;
  const redacted = !isAdmin &&
    typeof archive === 'object' && { archive: { ...archive, ranges: undefined } };
  const entries = Object.entries({ ...nodeStatus, ...redacted }).filter(([key]) => key !== 'http');
  const afterStore = entries.findIndex(([key]) => key === 'store') + 1;
  const insertAt = afterStore === 0 ? entries.length : afterStore;
  const expiries = services.certificateExpiries();
  const certificates = expiries.length === 0 ? [] : [expiryStatus(expiries, services.wallMs())];
  return Object.fromEntries([
    ...entries.slice(0, insertAt),
    ['http', http],
    ...entries.slice(insertAt),
    ...certificates.map((value) => ['certificates', value] as const),
  ]);
};

const allowedOrigins = ({ allowOrigins }: Services): Readonly<Record<string, string>> =>
  allowOrigins.size === 0 ? {} : { allow_origin: [...allowOrigins].join(',') };

/** `_default` has exactly rqlite's keys, so the additions are outside it. */
const queueStatus = (queue: WriteQueue, isAdmin: boolean): Readonly<Record<string, unknown>> => ({
  _default: {
    max_size: queue.settings.depth,
    batch_size: queue.settings.batch,
    timeout: formatGoDuration(queue.settings.timeoutMs),
    sequence_number: queue.writtenSequence,
  },
  waiting: queue.size,
  failures: queue.failures.map(({ sequence, code, message, applied }) => ({
    sequence_number: sequence,
    // SQLite's errors may hold values.
    error: isAdmin || code !== 'statement_failed' ? message : 'a statement has failed',
    code,
    applied,
  })),
});

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Follows a dotted path. Returns `{}` for a missing key, and stops early at a scalar. */
const valueAtPath = (document: unknown, path: readonly string[]): unknown => {
  let value = document;
  for (const key of path) {
    if (!isObject(value)) return value;
    if (!Object.hasOwn(value, key)) return {};
    value = value[key];
  }
  return value;
};

const sortKeys = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(sortKeys);
  if (!isObject(value)) return value;
  const keys = Object.keys(value).sort();
  return Object.fromEntries(keys.map((key) => [key, sortKeys(value[key])]));
};
