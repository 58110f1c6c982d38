// An API server as a child process, seen from the node: started with settings and a listening
// handle, told how the node stands, answered when it asks, replaced when it ends.

import { fileURLToPath } from 'node:url';
import type { UsersReply } from '#auth/auth-file-watcher.ts';
import { CodedError } from '#errors.ts';
import { Channel } from '#ipc/channel.ts';
import { type Child, spawnChild } from '#ipc/child.ts';
import { watchResponses } from '#ipc/watch-responses.ts';
import { resultFrameBytesMax } from '#limits.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import type { CertificateExpiry } from '#tls/certificate-expiry.ts';
import type { ListeningHandle } from './listening-handle.ts';
import {
  type ApiServerStart,
  drainApiServer,
  pingApiServer,
  pushCertificates,
  pushDenied,
  pushView,
  reloadApiServer,
  replaceUsers,
  startApiServer,
  type ViewPush,
} from './node-rpc.ts';

/**
 * Seconds without an answer: no turn of an API server takes one, and a leader's API server serves
 * for all.
 */
const silentLooksMax = 15;

/** What the node hears of an API server. */
export interface ApiServerProcessEvents {
  /** Attach the node's methods before the API server is told to start. */
  readonly onChannel: (channel: Channel) => void;
  /** Everything one chunk held was handed over. */
  readonly onBatchEnd: () => void;
  /** It has not answered for long, and is killed; `onLost` follows. */
  readonly onSilent: () => void;
  /** The API server ended without being asked to. */
  readonly onLost: () => void;
}

/** What an API server is told before it starts. */
export interface ApiServerState {
  readonly view: () => ViewPush;
  /** Whom the cluster shuts out. */
  readonly denied: () => readonly DeniedRecord[];
  /** When the node's own certificates end. */
  readonly certificates: () => readonly CertificateExpiry[];
}

/** One API server process. */
export interface ApiServerProcess {
  readonly pid: number;
  readonly channel: Channel;
  push(view: ViewPush): void;
  /** Reads certificates again; says what changed. */
  reload(): Promise<string>;
  /** Takes the users of this text, or keeps those it has. */
  replaceUsers(text: string): Promise<UsersReply>;
  /** Running requests finish, new ones are refused; then the process ends, at last by force. */
  stop(graceMs: number): Promise<void>;
}

/**
 * Starts an API server, which listens as soon as it is given the handle.
 *
 * @throws CodedError `config_invalid`, `address_in_use` and the like, as the API server reported
 */
export const startApiServerProcess = async (
  start: ApiServerStart,
  handle: Promise<ListeningHandle>,
  told: ApiServerState,
  events: ApiServerProcessEvents,
  child = spawnApiServer(),
): Promise<ApiServerProcess> => {
  let running = false;
  const channel = new Channel(child.stream, {
    frameBytesMax: resultFrameBytesMax,
    onBatchEnd: events.onBatchEnd,
    onClose: () => {
      if (!running) return;
      running = false;
      child.kill();
      events.onLost();
    },
  });
  events.onChannel(channel);
  channel.notify(pushView, told.view());
  channel.notify(pushDenied, told.denied());
  channel.notify(pushCertificates, told.certificates());
  const answered = channel.ask(startApiServer, start).catch((cause: unknown) => {
    throw new CodedError('internal', 'the API server process ended while it started', {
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
  watchResponses(channel, pingApiServer, silentLooksMax, () => {
    events.onSilent();
    child.kill();
  });
  return {
    pid: child.pid,
    channel,
    push: (next) => channel.notify(pushView, next),
    replaceUsers: (text) => channel.ask(replaceUsers, { text }),
    reload: async () => (await channel.ask(reloadApiServer, undefined)).report,
    stop: async (graceMs) => {
      running = false;
      const timer = setTimeout(() => child.kill(), graceMs);
      await channel.ask(drainApiServer, undefined).catch(() => undefined);
      child.kill();
      await child.ended;
      clearTimeout(timer);
    },
  };
};

/** Limiting the young generation halves memory use under 256 clients, at the same CPU cost. */
const semiSpaceMib = 8;

/** Starts an API server process. It is idle until it receives `startApiServer`. */
export const spawnApiServer = (): Child =>
  spawnChild({
    file: fileURLToPath(new URL('./api-main.ts', import.meta.url)),
    execArguments: [`--max-semi-space-size=${semiSpaceMib}`],
    title: 'stockade-api-server',
    takesHandle: true,
    shellLimits: 'ulimit -c 0',
  });
