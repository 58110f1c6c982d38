// What an API server may send to its node: no more than the API offers. No call adds a member or
// changes the users, which the node reads from the auth file itself.

import * as Type from 'typebox';
import type { ChildChecks } from '#ipc/child-channel.ts';
import { queryStates } from '#json/cluster-overview.ts';
import {
  amount,
  bytes,
  errorCode,
  fields,
  flag,
  ignored,
  kinds,
  shapeOf,
  text,
  texts,
} from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';
import { forwardKinds } from '#protocol/forward.ts';
import { samplesSchema } from '#telemetry/sample-schema.ts';
import { statisticsSchema } from '#telemetry/statement-schemas.ts';
import type { ApiService } from './api-service.ts';
import type { HostService } from './host-service.ts';
import type { NodeService } from './node-service.ts';

/** Clients choose these, and a negative or infinite one has a meaning. */
const timeMs = Type.Number();
const render = count();
const permitKind = Type.Enum(['backup', 'load']);

/** The node keeps statistics and idle streams by user. Real names have up to 64 characters. */
const name = Type.String({ maxLength: 256 });

const caller = { user: name, requestId: text, deadlineMs: timeMs };
const timeouts = {
  long: flag,
  userTimeoutMs: Type.Optional(timeMs),
  dbTimeoutMs: Type.Optional(timeMs),
};

const transactionStep = kinds([
  fields({ ...caller, kind: Type.Literal('open'), foreignKeys: Type.Optional(flag) }),
  fields({
    ...caller,
    kind: Type.Enum(['stream-save', 'stream-resume']),
    baton: text,
    state: text,
  }),
  fields({ ...caller, kind: Type.Literal('inspect'), id: text }),
  fields({
    ...caller,
    ...timeouts,
    kind: Type.Literal('run'),
    id: text,
    revision: Type.Optional(count()),
    foreignKeys: Type.Optional(flag),
    command: bytes,
    render,
  }),
  fields({ ...caller, kind: Type.Literal('commit'), id: text, key: text }),
  fields({ ...caller, kind: Type.Literal('rollback'), id: text }),
]);

const auditEvent = fields({
  event: Type.Enum([
    'denied',
    'login',
    'forwarded',
    'administration',
    'administered',
    'users',
    'start',
    'stop',
    'lost',
  ]),
  time: Type.Optional(text),
  requestId: Type.Optional(text),
  user: Type.Optional(text),
  by: Type.Optional(text),
  address: Type.Optional(text),
  action: Type.Optional(text),
  code: Type.Optional(text),
  status: Type.Optional(count()),
  detail: Type.Optional(text),
  repeated: Type.Optional(count()),
});

const usersReply = kinds([
  fields({
    kind: Type.Literal('reloaded'),
    reload: fields({
      added: texts,
      removed: texts,
      changed: texts,
      revoked: texts,
      newPasswords: texts,
      granted: texts,
    }),
    cutOff: count(),
  }),
  fields({ kind: Type.Literal('kept'), code: errorCode, message: text }),
]);

/** Within the range of a Date. */
const dateMs = Type.Number({ minimum: -8.64e15, maximum: 8.64e15 });

const expiries = fields({
  certificates: Type.Array(
    fields({ name: text, notBeforeMs: dateMs, notAfterMs: dateMs, isBuiltIn: flag }),
  ),
  tokens: texts,
  issuers: texts,
  readers: texts,
});

const runningQuery = fields({
  id: text,
  user: text,
  address: text,
  kind: Type.Enum(forwardKinds),
  state: Type.Enum(queryStates),
  text,
  statements: count(),
  ms: amount,
});

export const apiServerChecks: ChildChecks<ApiService, NodeService & HostService> = {
  replies: {
    start: ignored,
    setView: ignored,
    setDenied: ignored,
    setPeerExpiries: ignored,
    serveForwarded: shapeOf(bytes),
    replaceUsers: shapeOf(usersReply),
    reload: shapeOf(text),
    readerExceededBudget: ignored,
    releaseMemory: ignored,
    chargeTemporaryFiles: ignored,
    ping: ignored,
    statistics: shapeOf(statisticsSchema),
    resetStatistics: ignored,
    samples: shapeOf(samplesSchema),
    expiries: shapeOf(expiries),
    queries: shapeOf(Type.Array(runningQuery)),
    kill: shapeOf(Type.Enum(['killed', 'unknown', 'proposed', 'forwarded'])),
    drain: ignored,
  },
  calls: {
    propose: shapeOf(fields({ ...caller, ...timeouts, command: bytes, render, frees: flag })),
    transact: shapeOf(transactionStep),
    readIndex: shapeOf(Type.Enum(['linearizable', 'strong'])),
    forward: shapeOf(
      fields({
        request: bytes,
        deadlineMs: timeMs,
        holder: Type.Optional(fields({ node: text, apiServer: count() })),
      }),
    ),
    abandon: shapeOf(fields({ id: text, to: Type.Optional(text) })),
    probeNodes: shapeOf(fields({ replicas: flag, timeoutMs: timeMs })),
    stepDown: shapeOf(fields({ to: text, waitMs: timeMs })),
    snapshot: shapeOf(amount),
    removeMember: shapeOf(text),
    reap: ignored,
    consistency: shapeOf(fields({ check: flag, waitMs: timeMs })),
    noteSlowReads: ignored,
    acquirePermit: shapeOf(permitKind),
    releasePermit: shapeOf(permitKind),
    status: ignored,
    metrics: ignored,
    queries: ignored,
    kill: shapeOf(text),
    overview: ignored,
    killAnywhere: shapeOf(text),
    reloadUsers: shapeOf(name),
    users: ignored,
    statistics: ignored,
    resetStatistics: ignored,
    denials: ignored,
    recordAudit: shapeOf(auditEvent),
    readHttpsFiles: ignored,
    readIssuerCa: ignored,
    lookUp: shapeOf(text),
  },
};
