// The jobs of the reader pool, their queues and their time limits.

import type { Channel, Method } from '#ipc/channel.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { ReaderProcess } from './reader-process.ts';

/** The user and request that a job belongs to. */
export interface Requester {
  readonly user: string;
  readonly requestId: string;
  /** The SQL texts, if the job is a read. */
  readonly texts?: readonly string[];
}

/** Metadata that accompanies a result. */
export interface Report {
  /** If false, the reader must be replaced. */
  readonly intact: boolean;
  /** Execution time. */
  readonly microseconds?: number;
}

export interface ReaderCall<Request, Reply> {
  readonly method: Method<Request, Reply>;
  readonly request: Request;
  /** Omitted if the reply carries no report. */
  readonly reportOf?: (reply: Reply) => Report;
}

export interface Job extends Requester {
  /** Empty unless the job is a read. */
  readonly texts: readonly string[];
  readonly deadlineMs: number;
  /** Limit on execution time, excluding time in queues. */
  readonly runMs: number;
  /** The time from which the deadline counts. */
  since: number;
  /** Time spent waiting for a WAL reset. */
  heldMs: number;
  readonly send: (channel: Channel, onReply: (report: Report) => void) => void;
  readonly fail: (refusal: BackendRefusal) => void;
  /** Set on completion or refusal. Later replies are dropped. */
  over: boolean;
}

/** Creates a job whose deadline counts from `since`. `done` is called once, even on a resend. */
export const jobOf = <Request, Reply>(
  { user, requestId, texts = [] }: Requester,
  { deadlineMs, runMs }: Pick<Job, 'deadlineMs' | 'runMs'>,
  since: number,
  { method, request, reportOf }: ReaderCall<Request, Reply>,
  done: (reply: Reply | BackendRefusal) => void,
): Job => {
  const finish = (reply: Reply | BackendRefusal): void => {
    if (job.over) return;
    job.over = true;
    done(reply);
  };
  const job: Job = {
    user,
    requestId,
    texts,
    deadlineMs,
    runMs,
    since,
    heldMs: 0,
    over: false,
    fail: finish,
    send: (channel, onReply) => {
      channel.call(method, request, (response) => {
        if (response.kind === 'gone') return;
        onReply(reportOf?.(response.reply) ?? { intact: true });
        finish(response.reply);
      });
    },
  };
  return job;
};

/** A job that was sent to a reader. */
export interface Flight {
  readonly job: Job;
  /** The job was also queued for another reader, because this one is slow. */
  moved: boolean;
}

export interface PooledReader {
  readonly process: ReaderProcess;
  /** Oldest first, which is the order of the replies. */
  readonly flights: Flight[];
  /** Estimated total duration of `flights`. */
  aheadMs: number;
  /** When the first of `flights` started to run or, without any, when the reader became idle. */
  headSince: number;
  ready: boolean;
}

/**
 * Time limit for authorization, which typically takes 50 µs per text plus any schema reload. It
 * keeps a statement that is very slow to prepare (nested views) from occupying a reader.
 */
const authorizeRunMs = 2000;
const authorizeRunMsPerText = 5;
/** DDL runs on the schema-only database, and SQLite may parse the whole schema for each. */
const authorizeRunMsPerDdl = 250;
/** An INSERT of 1,000 rows compiles to 10,000 instructions. */
const authorizeRunMsPerKiB = 10;

/** The time limit for authorizing these texts. */
export const authorizeRunMsFor = (texts: readonly string[]): number => {
  const length = texts.reduce((sum, text) => sum + text.length, 0);
  const ddl = texts.flatMap((text) => text.match(/\b(?:alter|create|drop|rollback)\s/gi) ?? []);
  return (
    authorizeRunMs +
    ddl.length * authorizeRunMsPerDdl +
    texts.length * authorizeRunMsPerText +
    (length / 1024) * authorizeRunMsPerKiB
  );
};

/** The state of a reader that is still starting. */
export const pooled = (process: ReaderProcess): PooledReader => ({
  process,
  flights: [],
  aheadMs: 0,
  headSince: 0,
  ready: false,
});

/** Readers change nothing, so `applied` is always "no". */
export const refusal = (code: BackendRefusal['code'], message: string): BackendRefusal => ({
  kind: 'refused',
  code,
  message,
  applied: 'no',
});

/** Requests waiting for a reader, all users together. */
export const waitingMax = 10_000;

export const tooManyWait = refusal(
  'queue_full',
  'too many reads are waiting for a reader; try again',
);

/**
 * Rejects the newest job of the longest queue in favour of `user`. Returns false if no queue is
 * longer than this user's would be.
 */
export const evictFromLongestQueue = (
  queues: ReadonlyMap<string, Job[]>,
  user: string,
): boolean => {
  let most: Job[] = [];
  for (const queue of queues.values()) if (queue.length > most.length) most = queue;
  if (most.length <= (queues.get(user)?.length ?? 0) + 1) return false;
  most.pop()?.fail(tooManyWait);
  return true;
};

/** Fails jobs past their deadline. Returns the number removed, including finished ones. */
export const failOverdue = (queues: Map<string, Job[]>, now: number): number => {
  let gone = 0;
  for (const [user, queue] of queues) {
    const left = queue.filter((job) => {
      if (now - job.since <= job.deadlineMs) return !job.over;
      job.fail(refusal('timeout', 'the request timed out waiting for a reader'));
      return false;
    });
    gone += queue.length - left.length;
    if (left.length === 0) queues.delete(user);
    else queues.set(user, left);
  }
  return gone;
};
