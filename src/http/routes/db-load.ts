// POST /db/load: a database file takes the place of the database, or SQL text is run on it. Which
// of them it is, the first bytes say, as in rqlite; the Content-Type does not matter.

import type { IncomingMessage } from 'node:http';
import { CodedError } from '#errors.ts';
import { type LoadResults, load } from '#http/data/load.ts';
import { resultsBody } from '#http/data/results-body.ts';
import type { Exchange } from '#http/exchange.ts';
import type { OrdinaryAnswer, StreamedRoute } from '#http/route.ts';
import { fileLoadErrors } from '#http/route-about.ts';
import type { Services } from '#http/services.ts';
import { redirectTo, requireLeader } from './at-leader.ts';
import { keyOf } from './data-route.ts';

/** The route. */
export const dbLoad: StreamedRoute = {
  kind: 'streamed',
  path: '/db/load',
  methods: ['POST'],
  permissions: ['load'],
  anonymous: false,
  changes: true,
  media: [],
  about: {
    summary: 'A database file takes the place of the database, or SQL text is run on it.',
    parameters: ['timings', 'pretty', 'redirect', 'replace', 'timeout'],
    answers: { 200: 'results', 301: 'none' },
    errors: [...fileLoadErrors, 'statement_too_expensive'],
    takesFile: true,
  },
  handle: async (exchange, services, message) => {
    const { parameters } = exchange;
    if (keyOf(exchange) !== '') throw new CodedError('bad_request', noKey, { applied: 'no' });
    await requireLeader(services, parameters.timeoutMs, 'no');
    const { role, leader } = services.backend.view;
    if (role !== 'leader' && leader !== undefined && parameters.redirect) {
      return redirectTo(leader.apiUrl, exchange, '');
    }
    return resultsAnswer(
      exchange,
      services,
      await loadBody(exchange, services, message, parameters.replace),
    );
  },
};

const noKey =
  'A load is not remembered and would be done again; send it without an Idempotency-Key';

export const loadBody = (
  { principal, requestId, address, parameters }: Exchange,
  services: Services,
  message: IncomingMessage,
  replace: boolean,
): Promise<LoadResults> => {
  const client = { user: principal?.name ?? '', requestId, clientAddress: address };
  const { timings, timeoutMs } = parameters;
  return load(services, message, { client, replace, timings, timeoutMs });
};

const resultsAnswer = (
  { parameters, startedMs }: Exchange,
  { nowMs, advertisedAddress }: Services,
  reply: { readonly json: Uint8Array; readonly error: string; readonly servedBy: string },
): OrdinaryAnswer => {
  const seconds = Number(((nowMs() - startedMs) / 1000).toFixed(9));
  const tail = { error: reply.error, seconds: parameters.timings ? seconds : undefined };
  const body = resultsBody(reply.json, { ...tail, raftIndex: 0 }, parameters.pretty);
  const servedBy = reply.servedBy === '' ? advertisedAddress : reply.servedBy;
  return {
    status: 200,
    contentType: 'application/json; charset=utf-8',
    body: Buffer.concat(body).toString('utf8'),
    headers: reply.error === '' ? ['X-RQLITE-SERVED-BY', servedBy] : [],
  };
};
