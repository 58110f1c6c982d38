// One queued write, and how several of one user become one request for data.
import type { TableRules } from '#auth/principal.ts';
import type { Applied, ErrorCode } from '#errors.ts';
import { queueRunTimeoutMs } from '#http/limits.ts';
import type { Statements } from '#http/parse-request.ts';
import type { DataRequest } from '#http/service/data-request.ts';
import { statementsMax } from '#limits.ts';
import type { Statement } from '#protocol/command.ts';
import { renderBits } from '#protocol/outcome.ts';

/** Why a queued write was not done, or not as it was meant. */
export interface QueueFault {
  readonly code: ErrorCode | 'statement_failed';
  readonly message: string;
  readonly applied: Applied;
}

/** A request that waits to be written. */
export interface QueuedWrite extends Statements {
  readonly user: string;
  readonly requestId: string;
  readonly clientAddress: string;
  /** The user may write statements without a bound on their cost. */
  /** The tables that the user may reach; undefined: all. */
  readonly tables: TableRules | undefined;
  /** All of its statements or none: it goes by itself, in a transaction. */
  readonly whole: boolean;
  /** Size of its body. */
  readonly bytes: number;
  /** Called once, when it is written (undefined) or failed, or a statement of it has. */
  readonly done: (fault: QueueFault | undefined) => void;
}

/** A write with its number. */
export interface NumberedWrite {
  readonly sequence: bigint;
  readonly write: QueuedWrite;
}

/** Most writes and bytes of one batch. */
export interface BatchLimits {
  readonly writes: number;
  readonly bytes: number;
}

/** Its transaction or pragma would otherwise extend to other requests. */
const needsOwnRequest = ({ whole, texts }: QueuedWrite): boolean =>
  whole || texts.some((text) => /\b(?:begin|savepoint|pragma)\b/i.test(text));

const mayChangeSchema = /\b(?:create|drop|alter)\b/i;

/**
 * How many writes from the API server of the queue go together: in order, all of one user, so that
 * nobody's statements run under another's name.
 */
export const batchLength = (waiting: readonly NumberedWrite[], limits: BatchLimits): number => {
  const first = waiting[0]?.write;
  let length = 0;
  let bytes = 0;
  let statements = 0;
  for (const { write } of waiting) {
    bytes += write.bytes;
    statements += write.statements.length;
    const tooMuch = bytes > limits.bytes || statements > statementsMax;
    if (length > 0 && (tooMuch || length === limits.writes)) break;
    if (needsOwnRequest(write)) return Math.max(length, 1);
    if (write.user !== first?.user) break;
    // Of one user, but from before and after a reload.
    if (write.tables !== first.tables) break;
    length += 1;
    // Nothing runs behind a change of the schema that fails.
    if (write.texts.some((text) => mayChangeSchema.test(text))) break;
  }
  return length;
};

/** All statements of a batch as one request; each text is held once. */
export const requestFrom = (batch: readonly NumberedWrite[], transaction: boolean): DataRequest => {
  const first = batch[0]?.write;
  const table = new Map<string, number>();
  const statements: Statement[] = [];
  for (const { write } of batch) {
    for (const statement of write.statements) {
      const text = write.texts[statement.text] ?? '';
      const known = table.get(text) ?? table.size;
      table.set(text, known);
      statements.push({ ...statement, text: known });
    }
  }
  return {
    kind: 'execute',
    user: first?.user ?? '',
    requestId: first?.requestId ?? '',
    clientAddress: first?.clientAddress ?? '',
    texts: [...table.keys()],
    statements,
    // So that it can be sent again when its leader was lost.
    idempotencyKey: `queue-${batch[0]?.sequence ?? 0}-${batch.length}-${first?.requestId ?? ''}`,
    tables: first?.tables,
    transaction,
    render: renderBits.wanted,
    level: 'weak',
    freshnessMs: 0,
    freshnessStrict: false,
    linearizableTimeoutMs: 0,
    timeoutMs: queueRunTimeoutMs,
    dbTimeoutMs: undefined,
    redirect: false,
    forwarded: false,
  };
};

/**
 * Changes nothing, under the key of a batch. If it is carried out, that batch has not been and
 * never will be.
 */
export const probeOf = (batch: DataRequest): DataRequest => ({
  ...batch,
  texts: ['SELECT 1'],
  statements: [{ text: 0, positional: [], named: [] }],
});
