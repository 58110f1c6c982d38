// What a pool of readers keeps of its work: requests, and which reader is at which.

import type { Channel, Method } from '#ipc/channel.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { ReaderProcess } from './reader-process.ts';

/** Whose work it is: a user's, for one of its requests. */
export interface Asker {
  readonly user: string;
  readonly requestId: string;
  /** What is read, where rows are. */
  readonly texts?: readonly string[];
}

/** What a reader says of a job beside its result. */
export interface Report {
  /** False: the reader is to be replaced. */
  readonly intact: boolean;
  /** How long it was at it. */
  readonly microseconds?: number;
}

/** What a reader is asked. */
export interface ReaderCall<Request, Reply> {
  readonly method: Method<Request, Reply>;
  readonly request: Request;
  /** Left out where the answer says nothing of the reader. */
  readonly reportOf?: (reply: Reply) => Report;
}

/** One request. */
export interface Job extends Asker {
  /** Of a read; none of any other job. */
  readonly texts: readonly string[];
  readonly deadlineMs: number;
  /** How long it may run once it is a reader's turn to do it. */
  readonly runMs: number;
  /** From when its deadline counts. */
  since: number;
  /** How long it has waited for the sake of the write-ahead log. */
  heldMs: number;
  readonly send: (channel: Channel, answered: (report: Report) => void) => void;
  readonly fail: (refusal: BackendRefusal) => void;
  /** Set when it was answered or refused; later answers are dropped. */
  over: boolean;
}

/** A job whose deadline counts from `since`; `done` is called once, however often it is sent. */
export const jobOf = <Request, Reply>(
  { user, requestId, texts = [] }: Asker,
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
    send: (channel, answered) => {
      channel.call(method, request, (answer) => {
        if (answer.kind === 'gone') return;
        answered(reportOf?.(answer.reply) ?? { intact: true });
        finish(answer.reply);
      });
    },
  };
  return job;
};

/** A job under way to one reader. */
export interface Flight {
  readonly job: Job;
  /** It waits for another reader as well, because this one is held up. */
  moved: boolean;
}

/** A reader and what it is at. */
export interface PooledReader {
  readonly process: ReaderProcess;
  /** Under way, oldest first; the reader answers in this order. */
  readonly flights: Flight[];
  /** What `flights` will take together, as far as one can tell. */
  aheadMs: number;
  /** When the first of `flights` became the first. */
  headSince: number;
  ready: boolean;
}

/**
 * How long texts may be judged: 50 µs each is usual, and a new schema is read first. This keeps
 * a text that takes for ever to prepare (views upon views) from occupying a reader.
 */
const authorizeRunMs = 2000;
const authorizeRunMsPerText = 5;
/** DDL runs on the schema-only database, and SQLite may parse the whole schema for each. */
const authorizeRunMsPerDdl = 250;
/** Of text: a thousand rows in one INSERT are a program of ten thousand instructions. */
const authorizeRunMsPerKiB = 10;

/** For how long a reader may be at judging these texts. */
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

/** A reader that was only begun. */
export const pooled = (process: ReaderProcess): PooledReader => ({
  process,
  flights: [],
  aheadMs: 0,
  headSince: 0,
  ready: false,
});

/** A refusal of what was not begun, or is a read. */
export const refusal = (code: BackendRefusal['code'], message: string): BackendRefusal => ({
  kind: 'refused',
  code,
  message,
  applied: 'no',
});

/** Requests waiting for a reader, all users together. */
export const waitingMax = 10_000;

/** Said to whoever finds no room, or has to give it to others. */
export const tooManyWait = refusal('queue_full', 'too many reads wait for a reader; try again');

/**
 * In a full pool: whoever has most waiting loses the newest of it to `user`, who has less. False:
 * nobody has more than this user.
 */
export const makeRoom = (queues: ReadonlyMap<string, Job[]>, user: string): boolean => {
  let most: Job[] = [];
  for (const queue of queues.values()) if (queue.length > most.length) most = queue;
  if (most.length <= (queues.get(user)?.length ?? 0) + 1) return false;
  most.pop()?.fail(tooManyWait);
  return true;
};

/** Refuses what has waited beyond its deadline; how many jobs left the queues, ended ones too. */
export const failOverdue = (queues: Map<string, Job[]>, now: number): number => {
  let gone = 0;
  for (const [user, queue] of queues) {
    const left = queue.filter((job) => {
      if (now - job.since <= job.deadlineMs) return !job.over;
      job.fail(refusal('timeout', 'the time was over before a reader was free'));
      return false;
    });
    gone += queue.length - left.length;
    if (left.length === 0) queues.delete(user);
    else queues.set(user, left);
  }
  return gone;
};
