// What an API server may send to its node: no more than the API offers. No call adds a member or
// changes the users, which the node reads from the auth file itself.

import * as Type from 'typebox';
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { amount, bytes, fields, flag, ignored, shapeOf, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { samplesSchema } from '#base/telemetry/sample-schema.ts';
import { statisticsSchema } from '#base/telemetry/statement-schemas.ts';
import { tokenUsesSchema } from '#cluster/peers/token-uses-message.ts';
import { resultSchema } from '#protocol/authorization-schema.ts';
import {
  caller,
  startWithinMs,
  timeMs,
  timeouts,
  transactionStepSchema,
} from '#replication/transactions/step-schema.ts';
import { auditEventSchema } from '#security/audit/event-schema.ts';
import { usersReplySchema } from '#security/auth/reload-schema.ts';
import { expiriesSchema } from '#server/expiry-alarms.ts';
import { runningQuerySchema } from '#service/query-schema.ts';
import type { ApiService } from './api-service.ts';
import type { HostService } from './host-service.ts';
import type { NodeService } from './node-service.ts';

const render = count();
const permitKind = Type.Enum(['backup', 'load']);

export const apiServerChecks: ChildChecks<ApiService, NodeService & HostService> = {
  replies: {
    start: ignored,
    setView: ignored,
    setDenied: ignored,
    setPeerExpiries: ignored,
    serveForwarded: shapeOf(bytes),
    replaceUsers: shapeOf(usersReplySchema),
    analyze: shapeOf(Type.Array(resultSchema)),
    reload: shapeOf(text),
    freeGarbage: ignored,
    readerExceededBudget: ignored,
    chargeTemporaryFiles: ignored,
    ping: shapeOf(fields({ readerFailure: text, isStalled: flag })),
    notReadyReason: shapeOf(text),
    statistics: shapeOf(statisticsSchema),
    resetStatistics: ignored,
    samples: shapeOf(samplesSchema),
    expiries: shapeOf(expiriesSchema),
    tokenUses: shapeOf(tokenUsesSchema),
    queries: shapeOf(Type.Array(runningQuerySchema)),
    kill: shapeOf(Type.Enum(['killed', 'unknown', 'proposed', 'forwarded'])),
    giveNotice: ignored,
    drain: ignored,
    close: ignored,
  },
  calls: {
    propose: shapeOf(
      fields({ ...caller, ...timeouts, startWithinMs, command: bytes, render, frees: flag }),
    ),
    transact: shapeOf(transactionStepSchema),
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
    changesHistory: ignored,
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
    reloadUsers: shapeOf(Type.String({ maxLength: 256 })),
    users: ignored,
    statistics: ignored,
    resetStatistics: ignored,
    denials: ignored,
    recordAudit: shapeOf(auditEventSchema),
    readHttpsFiles: ignored,
    readIssuerCa: ignored,
    lookUp: shapeOf(text),
  },
};
