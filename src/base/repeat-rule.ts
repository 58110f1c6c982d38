// Sends one pipeline until it has a result, and otherwise decides what is true of it. The
// JavaScript client, the console and the shell share this file, so it imports nothing, and its
// caller does all I/O. See "Repeating requests" in docs/reference/libsql.md.
//
// All attempts have the same key, so the cluster applies a write once, and answers a repeat with
// the first result. One rule keeps the errors true: once an attempt may have changed data, only the
// cluster's own record of that attempt settles the call. No refusal of a later attempt does.

/** A call gives up this long after its first failure, not counting attempts that have stalled. */
const repeatMsMax = 30_000;
/** The pause before a repeat doubles from the first to the second. */
const [pauseMsMin, pauseMsMax] = [25, 500];
/** A write does not begin in the last fifth of its time, or at most this long before its end. */
const lastStartMsMax = 500;

/** A repeat needs the cluster to remember all writes since its mark, so a mark must be recent. */
export const markAgeMsMax = 10_000;

/**
 * - `read`: it should not write. If it does after all, the cluster asks for a mark.
 * - `write`: anything else outside a transaction
 * - `step`: it continues or rolls back a transaction
 * - `commit`: it commits a transaction
 */
export type CallKind = 'read' | 'write' | 'step' | 'commit';

export interface RepeatableCall {
  readonly kind: CallKind;
  /** No two calls may share one. */
  readonly key: string;
  /** The deadline, in the time of `Sender.elapsedMs`. It may be infinite. */
  readonly timeoutMs: number;
}

export interface Attempt {
  readonly key: string;
  /** From 1. */
  readonly number: number;
  /** Until the call's deadline. */
  readonly timeoutMs: number;
  readonly mark: string | undefined;
  /** An earlier attempt may have run. */
  readonly isRepeat: boolean;
}

/** How a call ends without results. docs/reference/libsql.md explains the codes. */
export interface CallError {
  readonly code: string;
  readonly message: string;
  readonly extended_code?: string;
}

/** The failure of one attempt. It says nothing about earlier attempts of the same call. */
export interface Failure extends CallError {
  /** If false, the attempt has certainly changed nothing. */
  readonly mayHaveRun: boolean;
  /** Another attempt could succeed. */
  readonly isTemporary: boolean;
}

/** The body of a response with status 200. */
interface Results {
  readonly results: unknown;
}

/** The effects of one call. */
export interface Sender<Body extends Results> {
  /** The time since the call began. */
  elapsedMs(): number;
  /** The mark of a reply that is at most `markAgeMsMax` old. */
  recentMark(): string | undefined;
  /** Gets ready for an attempt. An error ends the call, and says what it has waited for. */
  prepare(): Promise<CallError | undefined> | CallError | undefined;
  /** Ends by the deadline. */
  send(attempt: Attempt): Promise<Body | Failure>;
  /** Gets each failure, except a request for a mark that is followed at once by another attempt. */
  noteFailure?(failure: Failure): void;
  /** Waits before a repeat, for at most `ms`. Resolves to whether it has found a new leader. */
  pause(ms: number, failure: Failure): Promise<boolean>;
}

/** Resolves to the results, or to an error that is true of all attempts. */
export const sendRepeatably = async <Body extends Results>(
  { kind, key, timeoutMs }: RepeatableCall,
  sender: Sender<Body>,
): Promise<Body | CallError> => {
  const isInTransaction = kind === 'step' || kind === 'commit';
  const remainingMs = (): number => timeoutMs - sender.elapsedMs();
  let needsMark = kind === 'write';
  let mark: string | undefined;
  let number = 0;
  let isRepeat = false;
  const send = (): Promise<Body | Failure> => {
    // A repeat needs a mark from before the attempt that it repeats.
    if (needsMark && !isRepeat) mark = sender.recentMark();
    number += 1;
    const leftMs = Math.max(1, Math.floor(remainingMs()));
    return sender.send({ key, number, timeoutMs: leftMs, mark, isRepeat });
  };
  const mayBeCommitted = (): boolean => isRepeat && kind !== 'step';
  const giveUp = (cause: CallError): CallError => {
    if (mayBeCommitted()) return outcomeUnknown(cause);
    return isInTransaction ? transactionClosed(cause) : notApplied(cause);
  };

  let last: Failure | undefined;
  let untilMs: number | undefined;
  for (let pauseMs = pauseMsMin; ; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
    const obstacle = await sender.prepare();
    if (obstacle !== undefined) return giveUp(last ?? obstacle);
    // A late response would turn "nothing was changed" into an unknown outcome.
    const neededMs = needsMark && !isRepeat ? Math.min(timeoutMs / 5, lastStartMsMax) : 0;
    if (remainingMs() <= neededMs) return giveUp(last ?? noTurn);

    const sentMs = sender.elapsedMs();
    let result = await send();
    if (!('results' in result) && result.code === 'MARK_REQUIRED') {
      // The reply has brought a mark.
      needsMark = true;
      result = await send();
    }
    if ('results' in result) return result;
    last = result;
    sender.noteFailure?.(last);
    // Outside a transaction, the cluster runs no write without a mark.
    isRepeat ||= last.mayHaveRun && (isInTransaction || mark !== undefined);
    if (!last.isTemporary)
      return mayBeCommitted() && !isVerdict(last, kind) ? outcomeUnknown(last) : last;
    if (remainingMs() <= 0) return giveUp(last);

    if (untilMs === undefined) untilMs = sender.elapsedMs() + repeatMsMax;
    // While one node kept the call waiting, no other was asked.
    else if (last.mayHaveRun) untilMs += sender.elapsedMs() - sentMs;
    const hasNewLeader = await sender.pause(Math.min(pauseMs, remainingMs()), last);
    if (sender.elapsedMs() > untilMs && !hasNewLeader) return giveUp(last);
  }
};

/** Whether the cluster speaks of all attempts. */
const isVerdict = ({ code }: Failure, kind: CallKind): boolean =>
  code === 'OUTCOME_UNKNOWN' || (code === 'TRANSACTION_CLOSED' && kind === 'commit');

/** The headers of an attempt over HTTPS. */
export const headersOf = (attempt: Attempt): Record<string, string> => {
  const headers: Record<string, string> = {
    'idempotency-key': attempt.key,
    'stockade-attempt': String(attempt.number),
  };
  if (attempt.timeoutMs < Infinity) headers['stockade-timeout-ms'] = String(attempt.timeoutMs);
  if (attempt.mark !== undefined) headers['stockade-mark'] = attempt.mark;
  if (attempt.isRepeat) headers['stockade-repeat'] = '1';
  return headers;
};

/** @param wasSent false only if the server has certainly seen nothing of the request */
export const failureOfLoss = (message: string, wasSent: boolean): Failure => ({
  code: 'UNREACHABLE',
  message,
  mayHaveRun: wasSent,
  isTemporary: true,
});

/** Interprets a reply of the server at `origin` that has no results. */
export const failureOfReply = (status: number, text: string, origin: string): Failure => {
  if (status === 404) {
    const message = `${origin} must be a cluster that runs Stockade 1.7 or later on all its members`;
    return { code: 'NOT_FOUND', message, mayHaveRun: false, isTemporary: false };
  }
  const { code = '', message = '', applied, retry } = objectFrom<Refusal>(text);
  if (typeof applied === 'string' && typeof retry === 'boolean')
    return { code, message, mayHaveRun: applied !== 'no', isTemporary: retry };
  // A proxy may give up, or cut the results short, after the server has run the request.
  const isLoss = status < 300 || status === 408 || status >= 500;
  return {
    code: 'SERVER_ERROR',
    message: `${origin} answered with status ${status}, and not as a Stockade node does`,
    mayHaveRun: isLoss,
    isTemporary: isLoss,
  };
};

/** Interprets any reply that has arrived in full. */
export const resultOfReply = <Body extends Results>(
  status: number,
  text: string,
  origin: string,
): Body | Failure => {
  const body = status === 200 ? objectFrom<Body>(text) : undefined;
  return Array.isArray(body?.results) ? (body as Body) : failureOfReply(status, text, origin);
};

/** How a node refuses a request as a whole. */
interface Refusal extends CallError {
  readonly applied: string;
  readonly retry: boolean;
}

const objectFrom = <Fields>(text: string): Partial<Fields> => {
  try {
    return (JSON.parse(text) as Partial<Fields> | null) ?? {};
  } catch {
    return {};
  }
};

export const noTurn: CallError = {
  code: 'UNREACHABLE',
  message: 'it waited for other calls or a leader',
};

/** No read can prove that a write will not happen: it may still be in a queue, or in a proxy. */
export const describeUnknownOutcome = (reason: string): string =>
  `The write may have been committed, or may still be; send it again only if a unique key or a condition prevents a second effect (${reason})`;

export const outcomeUnknown = ({ message }: CallError): CallError => ({
  code: 'OUTCOME_UNKNOWN',
  message: describeUnknownOutcome(message),
});

export const transactionClosed = ({ message }: CallError): CallError => ({
  code: 'TRANSACTION_CLOSED',
  message: `Nothing of this transaction was committed; run it again (${message})`,
});

/** The call is out of time, and none of its attempts has changed anything. */
const notApplied = ({ message }: CallError): CallError => ({
  code: 'UNREACHABLE',
  message: `No node served the call in time, and nothing was changed (${message})`,
});
