// What an API server counts of its requests. Labels are of closed sets (paths of routes, statuses,
// codes), so that no client can make the list long.
import type { RequestState } from '#http/plugins/context.ts';
import type { Sample } from '#telemetry/exposition.ts';
import { Histogram } from '#telemetry/histogram.ts';

/**
 * Why a connection was refused: broken TLS, a certificate that proves nothing, a bad PROXY
 * header; or it was closed to make room for another.
 */
export type RefusedFor = 'handshake' | 'certificate' | 'proxy' | 'displaced';

/** Of one route. */
interface RouteCounts {
  /** By status. */
  readonly responses: Map<number, number>;
  readonly durations: Histogram;
}

/** Counts requests. */
export class ApiServerCounters {
  readonly #routes = new Map<string, RouteCounts>();
  readonly #refusals = new Map<string, number>();
  readonly #refusedConnections = new Map<RefusedFor, number>();
  readonly #nowMs: () => number;
  #inFlight = 0;

  /** @param nowMs the clock of `RequestState.startedMs` */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** A request has arrived. */
  arrived(): void {
    this.#inFlight += 1;
  }

  /** Its answer is on its way. */
  answered({ route, errorCode, startedMs }: RequestState, status: number): void {
    this.#inFlight -= 1;
    const { responses, durations } = this.#countsOf(route ?? 'none');
    count(responses, status);
    durations.observe((this.#nowMs() - startedMs) / 1000);
    if (errorCode !== undefined) count(this.#refusals, errorCode);
  }

  /** A connection, or a request on one, was refused for what it is. */
  refused(reason: RefusedFor): void {
    count(this.#refusedConnections, reason);
  }

  /** The numbers now. */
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
    const known = this.#routes.get(path);
    if (known !== undefined) return known;
    const made = { responses: new Map<number, number>(), durations: new Histogram() };
    this.#routes.set(path, made);
    return made;
  }
}

const count = <Key>(counts: Map<Key, number>, key: Key): void => {
  counts.set(key, (counts.get(key) ?? 0) + 1);
};
