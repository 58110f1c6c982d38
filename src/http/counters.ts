// Request metrics of an API server. All labels come from fixed sets, so that clients cannot create
// new series.

import type { ErrorCode } from '#base/errors.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { Histogram } from '#base/telemetry/histogram.ts';

/**
 * Why a connection was closed: a failed TLS handshake, an unacceptable certificate, a bad PROXY
 * header, or eviction by a newer connection.
 */
export type ApiRefusalCause = 'handshake' | 'certificate' | 'proxy' | 'displaced';

/** The fields of `RequestState` that the metrics use. */
interface CompletedRequest {
  readonly route: string | undefined;
  readonly errorCode: ErrorCode | undefined;
  readonly startedMs: number;
}

interface RouteCounts {
  /** By status. */
  readonly responses: Map<number, number>;
  readonly durations: Histogram;
}

export class ApiServerCounters {
  readonly #routes = new Map<string, RouteCounts>();
  readonly #refusals = new Map<string, number>();
  readonly #refusedConnections = new Map<ApiRefusalCause, number>();
  readonly #nowMs: () => number;
  #inFlight = 0;

  /** @param nowMs the clock of `RequestState.startedMs` */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Counts the start of a request. */
  countRequest(): void {
    this.#inFlight += 1;
  }

  /** Counts a response as it is sent. */
  countResponse({ route, errorCode, startedMs }: CompletedRequest, status: number): void {
    this.#inFlight -= 1;
    const { responses, durations } = this.#countsOf(route ?? 'none');
    increment(responses, status);
    durations.observe((this.#nowMs() - startedMs) / 1000);
    if (errorCode !== undefined) increment(this.#refusals, errorCode);
  }

  /** Counts a refused connection. */
  countRefusedConnection(reason: ApiRefusalCause): void {
    increment(this.#refusedConnections, reason);
  }

  samples(): readonly Sample[] {
    const responses = [...this.#routes].flatMap(([route, counts]) =>
      [...counts.responses].map(([status, value]) => ({
        name: 'stockade_http_requests_total',
        labels: { route, status: String(status) },
        value,
      })),
    );
    const refusals = [...this.#refusals].map(([code, value]) => ({
      name: 'stockade_http_refusals_total',
      labels: { code },
      value,
    }));
    const refusedConnections = [...this.#refusedConnections].map(([reason, value]) => ({
      name: 'stockade_connections_refused_total',
      labels: { port: 'api', reason },
      value,
    }));
    const durations = [...this.#routes].flatMap(([route, counts]) =>
      counts.durations.samples('stockade_http_request_duration_seconds', { route }),
    );
    return [
      ...responses,
      ...refusals,
      ...refusedConnections,
      ...durations,
      { name: 'stockade_http_requests_in_flight', labels: {}, value: this.#inFlight },
    ];
  }

  #countsOf(path: string): RouteCounts {
    const existing = this.#routes.get(path);
    if (existing !== undefined) return existing;
    const counts = { responses: new Map<number, number>(), durations: new Histogram() };
    this.#routes.set(path, counts);
    return counts;
  }
}

const increment = <Key>(counts: Map<Key, number>, key: Key): void => {
  counts.set(key, (counts.get(key) ?? 0) + 1);
};
