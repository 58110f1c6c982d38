// Chooses the endpoint for requests: the leader if a URL leads to it, or else the best of the rest.
// Any node serves any request, so a wrong choice costs only time.
//
// It asks `/readyz`, which needs no login. It asks only for a call, so an idle client is silent.

import type { Endpoint, HttpRequest, Loss, Reply } from './endpoint.ts';
import type { Settings } from './options.ts';
import type { Tls } from './pem.ts';
import { Stopwatch, within } from './time.ts';

/** A node that needs longer to say whether it is ready counts as silent. */
const probeMsMax = 2000;
/** A former leader forwards requests without an error, so only asking again finds its successor. */
const leaderKeptMs = 10_000;
/** Any other target is a makeshift. */
const otherKeptMs = 1000;

/** What a probe can find, the best first. */
const states = ['leader', 'follower', 'unready', 'untrusted', 'silent', 'down'] as const;

/** An endpoint, and what the last probe found there. */
export interface Target {
  readonly endpoint: Endpoint;
  readonly state: (typeof states)[number];
  /** Why the probe got no response. */
  readonly reason?: string;
}

/** Whether a node there said that it can serve requests. */
export const isReady = ({ state }: Target): boolean => state === 'leader' || state === 'follower';

/** Shared by all calls of a connection, so that they cause one search at a time. Never rejects. */
export class LeaderFinder {
  /** Of two endpoints in the same state, the earlier one is chosen. */
  #endpoints: readonly Endpoint[];
  #last: { readonly target: Target; readonly tls: Tls; readonly age: Stopwatch } | undefined;
  #search: Promise<Target> | undefined;
  #leader: Endpoint | undefined;
  readonly #currentTls: () => Tls;
  readonly #report: Settings['report'];

  /** @param endpoints at least one */
  constructor(endpoints: readonly Endpoint[], currentTls: () => Tls, report: Settings['report']) {
    this.#endpoints = endpoints;
    this.#currentTls = currentTls;
    this.#report = report;
  }

  /** The target for a new call. It waits for a search only if no ready node is known. */
  current(): Target | Promise<Target> {
    const known = this.#last?.target;
    const search = this.find(known?.state === 'leader' ? leaderKeptMs : otherKeptMs);
    return known !== undefined && isReady(known) ? known : search;
  }

  /** The result of the search in progress, of one that ended within `ageMsMax`, or of a new one. */
  find(ageMsMax: number): Target | Promise<Target> {
    const last = this.#last;
    if (this.#search === undefined && last !== undefined && last.age.elapsedMs < ageMsMax) {
      // A new CA file may trust what the last search did not.
      if (last.target.state !== 'untrusted' || last.tls === this.#currentTls()) return last.target;
    }
    this.#search ??= this.#runSearch();
    return this.#search;
  }

  /** Makes later searches prefer the other endpoints, unless this one is in a better state. */
  noteFailure(endpoint: Endpoint): void {
    this.#endpoints = [...this.#endpoints.filter((other) => other !== endpoint), endpoint];
  }

  async #runSearch(): Promise<Target> {
    const tls = this.#currentTls();
    const target = await bestOf(this.#endpoints.map((endpoint) => probe(endpoint, tls)));
    if (target.state === 'leader') this.#noteLeader(target.endpoint);
    // Staying with a follower matters, because a change of target abandons the late requests.
    this.#endpoints = [...new Set([target.endpoint, ...this.#endpoints])];
    this.#last = { target, tls, age: new Stopwatch() };
    this.#search = undefined;
    return target;
  }

  #noteLeader(leader: Endpoint): void {
    if ((this.#leader ?? leader) !== leader)
      this.#report({ kind: 'leader', url: leader.url.origin });
    this.#leader = leader;
  }
}

/** Resolves as soon as a probe finds the leader, so that a node that hangs delays nothing. */
const bestOf = (probes: readonly Promise<Target>[]): Promise<Target> => {
  const best = Promise.all(probes).then((targets) => targets.reduce(betterOf));
  return Promise.race(
    probes.map(async (pending) => ((await pending).state === 'leader' ? pending : best)),
  );
};

const betterOf = (first: Target, second: Target): Target =>
  states.indexOf(second.state) < states.indexOf(first.state) ? second : first;

const probe = async (endpoint: Endpoint, tls: Tls): Promise<Target> => {
  for (const [path, state] of [
    ['/readyz?leader', 'leader'],
    ['/readyz', 'follower'],
  ] as const) {
    const result = await ask(endpoint, { path, tls });
    if (result === undefined) return { endpoint, state: 'silent' };
    if (result.kind === 'loss')
      return { endpoint, state: result.isTlsFailure ? 'untrusted' : 'down', reason: result.reason };
    if (result.status === 200) return { endpoint, state };
  }
  return { endpoint, state: 'unready' };
};

/** Undefined if the response is late. */
const ask = async (endpoint: Endpoint, request: HttpRequest): Promise<Reply | Loss | undefined> => {
  const exchange = endpoint.send(request);
  const result = await within(probeMsMax, exchange.result);
  if (result === undefined) void exchange.abandon('no response');
  return result;
};
