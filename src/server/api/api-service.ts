// The methods that an API server serves to its node.

import { toCodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import type { TokenUses } from '#cluster/peers/token-uses-message.ts';
import type { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import type { TemporaryFiles } from '#db/workers/reader/temporary-charges.ts';
import type { ApiServer } from '#http/api-server.ts';
import type { AuthorizeRequest } from '#protocol/authorization.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import type { UsersReply } from '#security/auth/auth-file-watcher.ts';
import type { CertificateExpiry } from '#security/tls/certificate-expiry.ts';
import { DeniedClients } from '#security/tls/deny-list.ts';
import type { Expiries } from '#server/expiry-alarms.ts';
import { accepted } from '#service/data-request.ts';
import { authorizeDeadlineMs } from '#service/limits.ts';
import type { ApiServerStart, ViewPush } from './node-rpc.ts';

export interface RunningApiServer {
  readonly apiServer: ApiServer;
  readonly setView: (view: ViewPush) => void;
  readonly readers: ReaderPool;
  readonly freeGarbage: () => void;
  readonly samples: () => readonly Sample[];
  readonly expiries: () => Expiries;
  readonly tokenUses: () => TokenUses;
  readonly reload: () => Promise<string>;
  readonly replaceUsers: (text: string) => UsersReply;
}

/** The node sets both before `start`, and so before the first request. */
export interface PushedState {
  peerExpiries: readonly CertificateExpiry[];
  denied: DeniedClients;
}

/** No user can have this name, so none shares its reader. */
const operator = { user: 'stockade user', requestId: '' };

export type ApiService = ReturnType<typeof createApiService>;

export const createApiService = (
  open: (start: ApiServerStart, pushed: PushedState) => Promise<RunningApiServer>,
) => {
  const pushed: PushedState = { peerExpiries: [], denied: new DeniedClients([]) };
  let running: RunningApiServer | undefined;
  const started = (): RunningApiServer => {
    invariant(running !== undefined, 'the node calls only an API server that has started');
    return running;
  };
  return {
    /** Resolves once the server listens. */
    start: async (start: ApiServerStart): Promise<void> => {
      running = await open(start, pushed).catch((error: unknown) => {
        throw toCodedError(error);
      });
    },

    /** Sent with every batch and every heartbeat. */
    setView: (view: ViewPush) => started().setView(view),

    setDenied: (list: readonly DeniedRecord[]): void => {
      pushed.denied = new DeniedClients(list);
      running?.apiServer.sweepCertificates();
    },

    setPeerExpiries: (expiries: readonly CertificateExpiry[]): void => {
      pushed.peerExpiries = expiries;
    },

    /** Serves a follower's encoded ForwardRequest, and returns an encoded ForwardReply. */
    serveForwarded: (request: Uint8Array) => started().apiServer.serveForwarded(request),

    /** Replaces all users atomically with this auth file's. An invalid one changes nothing. */
    replaceUsers: (text: string) => started().replaceUsers(text),

    /** Finds what statements would access, for the operator. @throws CodedError from the pool */
    analyze: async (request: AuthorizeRequest) => {
      const reply = await started().readers.authorize(operator, request, authorizeDeadlineMs);
      return accepted(reply).authorizations;
    },

    /** Reloads certificates and describes what changed. */
    reload: () => started().reload(),

    /** The node is near its memory budget. */
    freeGarbage: () => running?.freeGarbage(),
    /** The node is killing this process, which may be a reader of another server. */
    readerExceededBudget: ({ pid, size }: { pid: number; size: 'large' | 'small' }) =>
      running?.readers.endForBudget(pid, size),
    chargeTemporaryFiles: (files: TemporaryFiles) => running?.readers.chargeTemporaryFiles(files),

    /** `readerFailure` says why this server cannot start readers, or is empty. */
    ping: () => {
      const { readers } = started();
      return { readerFailure: readers.startFailure ?? '', isStalled: readers.hasStalledReader() };
    },
    notReadyReason: () => started().apiServer.notReadyReason(),
    samples: () => started().samples(),
    statistics: () => started().apiServer.statistics.list(),
    resetStatistics: () => started().apiServer.statistics.reset(),
    expiries: () => started().expiries(),
    tokenUses: () => started().tokenUses(),
    queries: () => started().apiServer.queries(),
    kill: (id: string) => started().apiServer.kill(id),

    giveNotice: (ms: number) => started().apiServer.giveNotice(ms),
    drain: (ms: number) => started().apiServer.drain(ms),
    /** Refuses new requests, and resolves when the running ones have finished. */
    close: async (times: { graceMs: number; acceptMs: number }): Promise<void> => {
      await started().apiServer.close(times.graceMs, times.acceptMs);
      started().readers.close();
    },
  };
};
