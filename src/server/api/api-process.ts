// The node's handle on one API server process.

import { fileURLToPath } from 'node:url';
import type { UsersReply } from '#auth/auth-file-watcher.ts';
import { CodedError } from '#errors.ts';
import { Channel } from '#ipc/channel.ts';
import { type Child, spawnChild } from '#ipc/child.ts';
import { watchLiveness } from '#ipc/liveness.ts';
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
 * Seconds without a ping reply before the process is killed. A hung API server on the leader blocks
 * forwarded requests too.
 */
const missedPingsMax = 15;

export interface ApiServerProcessEvents {
  /** Attach the node's methods before the API server is told to start. */
  readonly onChannel: (channel: Channel) => void;
  /** All messages of one read from the pipe were dispatched. */
  readonly onBatchEnd: () => void;
  /** The process is unresponsive and is being killed. `onLost` follows. */
  readonly onUnresponsive: () => void;
  /** The process exited unexpectedly. */
  readonly onLost: () => void;
}

/** State that is pushed to an API server before it starts. */
export interface ApiServerState {
  readonly view: () => ViewPush;
  /** The cluster's deny list. */
  readonly denied: () => readonly DeniedRecord[];
  /** Expiry times of the peer certificates. */
  readonly certificates: () => readonly CertificateExpiry[];
}

export interface ApiServerProcess {
  readonly pid: number;
  readonly channel: Channel;
  push(view: ViewPush): void;
  /** Reloads certificates and describes what changed. */
  reload(): Promise<string>;
  /** Replaces the users. An invalid auth file leaves them unchanged. */
  replaceUsers(text: string): Promise<UsersReply>;
  /** Waits up to `graceMs` for running requests, then kills the process. */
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
  state: ApiServerState,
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
  channel.notify(pushView, state.view());
  channel.notify(pushDenied, state.denied());
  channel.notify(pushCertificates, state.certificates());
  const starting = channel.request(startApiServer, start).catch((cause: unknown) => {
    throw new CodedError('internal', 'the API server process exited during startup', {
      cause,
      hint: 'See its error earlier in the log.',
    });
  });
  const handleSent = handle.then((bound) => child.process.send('listen', bound.forChild()));
  const [response] = await Promise.all([starting, handleSent]);
  if (response.code !== '') {
    child.kill();
    throw new CodedError(response.code, response.message, { hint: response.hint });
  }
  running = true;
  watchLiveness(channel, pingApiServer, missedPingsMax, () => {
    events.onUnresponsive();
    child.kill();
  });
  return {
    pid: child.pid,
    channel,
    push: (next) => channel.notify(pushView, next),
    replaceUsers: (text) => channel.request(replaceUsers, { text }),
    reload: async () => (await channel.request(reloadApiServer, undefined)).report,
    stop: async (graceMs) => {
      running = false;
      const timer = setTimeout(() => child.kill(), graceMs);
      await channel.request(drainApiServer, { graceMs }).catch(() => undefined);
      child.kill();
      await child.exited;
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
