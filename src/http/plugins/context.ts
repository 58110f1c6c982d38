// What Stockade adds to fastify's objects: the services that routes use, the configuration that a
// route declares, and the state of one request.

import type { FastifyContextConfig, FastifyRequest } from 'fastify';
import type { ErrorCode } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { ClientCertificates } from '#http/client-certificates.ts';
import type { Connection, ConnectionTable } from '#http/connections/connection-table.ts';
import type { Listener } from '#http/connections/listener.ts';
import type { ApiServerCounters } from '#http/counters.ts';
import type { Content } from '#http/openapi/schemas.ts';
import { parametersFrom, type QueryParameters } from '#http/query-parameters.ts';
import type { WriteQueue } from '#http/queue/write-queue.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import type { Login, Permission } from '#security/auth/principal.ts';
import type { CertificateExpiry } from '#security/tls/certificate-expiry.ts';
import type { Backend } from '#service/backend.ts';
import type { ChangeStreams } from '#service/change-streams.ts';
import type { DataService } from '#service/data-service.ts';
import { Charge, type MemoryAccount, noCharge } from '#service/memory-account.ts';
import type { ReadAudit } from '#service/read-audit.ts';
import type { RequestAudit } from './audit.ts';
import type { RequestBodies } from './bodies.ts';

declare module 'fastify' {
  interface FastifyInstance {
    services: Services;
    routeList: readonly RouteOptions[];
    /**
     * Logs a WebSocket in, with the checks and the audit of a request. It may be repeated with
     * another credential of the same user. @throws HttpError, CodedError
     */
    authenticateSocket(request: FastifyRequest, token: string | undefined): Promise<void>;
  }

  interface FastifyRequest {
    state: RequestState;
  }

  interface FastifyContextConfig {
    /** The user needs all of these; an empty list admits any user. Every route must declare it. */
    readonly permissions?: readonly Permission[];
    /** Requests without credentials are served too. */
    readonly anonymous?: boolean;
    /** Users without the permissions are served too, and the handler shows them less. */
    readonly permissionsOptional?: boolean;
    /** The route can change data or the cluster, so its errors report `applied`. */
    readonly mutates?: boolean;
    /** A route under `/db` that runs SQL. It refuses unknown names and values in its query. */
    readonly runsSql?: boolean;
    /** The handler reads `request.raw` itself, and the body size limit does not apply. */
    readonly streamsBody?: boolean;
    /** Describes a body that the handler parses itself, in place of `schema.body`. */
    readonly rawBody?: Content;
    /** The errors of the handler. Those of the plugins are added by `pluginErrors`. */
    readonly errors?: readonly ErrorCode[];
    /** The route belongs to libSQL's protocol, which has its own error format. */
    readonly hrana?: boolean;
    /** The handshake of the WebSocket is not authenticated: it calls `authenticateSocket`. */
    readonly logsInLater?: boolean;
    /** Replaces this configuration if the request opens a WebSocket. */
    readonly webSocket?: FastifyContextConfig;
  }
}

/** The long-lived parts of one API server. */
export interface Services {
  readonly backend: Backend;
  /** Undefined: client certificates are ignored. */
  readonly certificates: ClientCertificates | undefined;
  readonly data: DataService;
  /** See `quotedStringsInLoads`. */
  readonly loadedStrings: DoubleQuotedStrings;
  readonly queue: WriteQueue;
  readonly changes: ChangeStreams;
  readonly listener: Listener;
  readonly connections: ConnectionTable;
  readonly bodies: RequestBodies;
  readonly memory: MemoryAccount;
  readonly audit: RequestAudit;
  readonly readAudit: ReadAudit;
  readonly counters: ApiServerCounters;
  /** Reads a built file of the web console, such as `index.html`. */
  readonly readConsoleFile: (name: string) => Promise<string>;
  readonly version: string;
  /** `compat.rqlite`. */
  readonly rqliteHabits: boolean;
  /** The node waits for `cluster.bootstrapExpect`, and only reports its state. */
  readonly awaitsCluster: boolean;
  /** The `host:port` at which clients reach this node. */
  readonly advertisedAddress: string;
  readonly allowOrigins: ReadonlySet<string>;
  readonly certificateExpiries: () => readonly CertificateExpiry[];
  /** Logs an unexpected error. */
  readonly onFault: (requestId: string, error: unknown) => void;
  /** Milliseconds since 1970. */
  readonly wallMs: () => number;
  /** A monotonic clock, in milliseconds. */
  readonly nowMs: () => number;
}

/** Filled in by the hooks as a request passes through them. */
export interface RequestState {
  readonly connection: Connection;
  /** The matched route's pattern, such as `/queries/:id`. Undefined if none matched. */
  readonly route: string | undefined;
  readonly config: FastifyContextConfig;
  /** The route has a schema for its body. */
  readonly takesJson: boolean;
  /** The path as sent, without the query string. */
  readonly path: string;
  readonly startedMs: number;
  /** The defaults until the query has been validated. */
  parameters: QueryParameters;
  /** Undefined before authentication, and for a request without credentials. */
  login: Login | undefined;
  /** The name in `login`, or an empty string. */
  user: string;
  /** What the audit log already holds about this request. */
  audited: 'nothing' | 'denial' | 'administration';
  /** The member that an administrative request acts on, for the audit log. */
  subject: string;
  /** It ends with the response. */
  charge: Charge;
  errorCode: ErrorCode | undefined;
  responded: boolean;
}

const noParameters = parametersFrom({});

/** Also counts the request as in flight. */
export const createState = (request: FastifyRequest): RequestState => {
  const { connections, counters, memory, nowMs } = request.server.services;
  const connection = connections.find(request.socket);
  invariant(connection !== undefined, 'the listener must register every TLS connection');
  const { url: route, config, schema } = request.routeOptions;
  const queryStart = request.url.indexOf('?');
  counters.countRequest();
  const state: RequestState = {
    connection,
    route,
    config: (request.ws && config.webSocket) || config,
    takesJson: schema?.body !== undefined,
    path: queryStart < 0 ? request.url : request.url.slice(0, queryStart),
    startedMs: nowMs(),
    parameters: noParameters,
    login: undefined,
    user: '',
    audited: 'nothing',
    subject: '',
    charge: noCharge,
    errorCode: undefined,
    responded: false,
  };
  state.charge = new Charge(memory, state);
  return state;
};
