// A front as a child process, seen from the node: started with settings and a listening handle,
// told how the node stands, answered when it asks, replaced when it ends.

import { fileURLToPath } from 'node:url';
import { CodedError } from '#errors.ts';
import { Seam } from '#ipc/channel.ts';
import { type Child, spawnChild } from '#ipc/child.ts';
import { watchAnswers } from '#ipc/watch-responses.ts';
import { resultFrameBytesMax } from '#limits.ts';
import type { UsersReply } from '#protocol/backend.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import type { CertificateEnd } from '#tls/expiry-monitor.ts';
import type { ListeningHandle } from './listening-handle.ts';
import {
  drainFront,
  type FrontStart,
  pingFront,
  pushCertificates,
  pushDenied,
  pushView,
  reloadFront,
  startFront,
  type ViewPush,
} from './node-rpc.ts';
import { replaceUsers } from './users-rpc.ts';

/** Seconds without an answer: no turn of a front takes one, and a leader's front serves for all. */
const silentLooksMax = 15;

/** What the node hears of a front. */
export interface FrontProcessEvents {
  /** Attach the node's methods before the front is told to start. */
  readonly onSeam: (seam: Seam) => void;
  /** Everything one chunk held was handed over. */
  readonly onBatchEnd: () => void;
  /** It has not answered for long, and is killed; `onLost` follows. */
  readonly onSilent: () => void;
  /** The front ended without being asked to. */
  readonly onLost: () => void;
}

/** What a front is told before it starts. */
export interface FrontTold {
  readonly view: () => ViewPush;
  /** Whom the cluster shuts out. */
  readonly denied: () => readonly DeniedRecord[];
  /** When the node's own certificates end. */
  readonly certificates: () => readonly CertificateEnd[];
}

/** One front process. */
export interface FrontProcess {
  readonly pid: number;
  readonly seam: Seam;
  push(view: ViewPush): void;
  /** Reads certificates anew; says what changed. */
  reload(): Promise<string>;
  /** Takes the users of this text, or keeps those it has. */
  replaceUsers(text: string): Promise<UsersReply>;
  /** Running requests finish, new ones are refused; then the process ends, at last by force. */
  stop(graceMs: number): Promise<void>;
}

/**
 * Starts a front, which listens as soon as it is given the handle.
 *
 * @throws CodedError `config_invalid`, `address_in_use` and the like, as the front reported
 */
export const startFrontProcess = async (
  start: FrontStart,
  handle: Promise<ListeningHandle>,
  told: FrontTold,
  events: FrontProcessEvents,
  child = spawnFront(),
): Promise<FrontProcess> => {
  let running = false;
  const seam = new Seam(child.stream, {
    frameBytesMax: resultFrameBytesMax,
    onBatchEnd: events.onBatchEnd,
    onClose: () => {
      if (!running) return;
      running = false;
      child.kill();
      events.onLost();
    },
  });
  events.onSeam(seam);
  seam.notify(pushView, told.view());
  seam.notify(pushDenied, told.denied());
  seam.notify(pushCertificates, told.certificates());
  const answered = seam.ask(startFront, start).catch((cause: unknown) => {
    throw new CodedError('internal', 'the front process ended while it started', {
      cause,
      hint: 'Its own message stands above in the log.',
    });
  });
  const listens = handle.then((open) => child.process.send('listen', open.forChild()));
  const [answer] = await Promise.all([answered, listens]);
  if (answer.code !== '') {
    child.kill();
    throw new CodedError(answer.code, answer.message, { hint: answer.hint });
  }
  running = true;
  watchAnswers(seam, pingFront, silentLooksMax, () => {
    events.onSilent();
    child.kill();
  });
  return {
    pid: child.pid,
    seam,
    push: (next) => seam.notify(pushView, next),
    replaceUsers: (text) => seam.ask(replaceUsers, { text }),
    reload: async () => (await seam.ask(reloadFront, undefined)).report,
    stop: async (graceMs) => {
      running = false;
      const timer = setTimeout(() => child.kill(), graceMs);
      await seam.ask(drainFront, undefined).catch(() => undefined);
      child.kill();
      await child.ended;
      clearTimeout(timer);
    },
  };
};

/** Limiting the young generation halves memory use under 256 clients, at the same CPU cost. */
const semiSpaceMib = 8;

/** Starts an API server process. It is idle until it receives `startFront`. */
export const spawnFront = (): Child =>
  spawnChild({
    file: fileURLToPath(new URL('./api-main.ts', import.meta.url)),
    execArguments: [`--max-semi-space-size=${semiSpaceMib}`],
    title: 'stockade-front',
    takesHandle: true,
    shellLimits: 'ulimit -c 0',
  });
