// Makes `PRAGMA foreign_keys` last beyond its call, for tools that send it by itself before they
// rebuild a table. The server reports the state that the pragma leads to, and later streams begin
// from that. See "Scripts on this route" in docs/reference/libsql.md.

import type { Outcome } from './call.ts';
import { leadingComments, type Pipeline, requestsIn } from './pipeline.ts';

const setting = /^PRAGMA\s+(?:main\s*\.\s*)?foreign_keys\s*[=(][^;]*;?\s*$/i;
/** Far more than the pipeline of one pragma needs. */
const bodyLengthMax = 2000;

const closed = { type: 'ok', response: { type: 'close' } };

export class KeptPragma {
  readonly #run: (pipeline: Pipeline) => Promise<Outcome>;
  #state = 'initial';

  constructor(run: (pipeline: Pipeline) => Promise<Outcome>) {
    this.#run = run;
  }

  /** Runs a pipeline that begins a stream. */
  async run(pipeline: Pipeline): Promise<Outcome> {
    const baton = `s~${this.#state}`;
    const request = loneSettingIn(pipeline);
    if (request === undefined) {
      const start = `{"baton":${JSON.stringify(baton)},`;
      const body = pipeline.body.replace(/^\{(?:"baton":null,)?/, () => start);
      return this.#run({ ...pipeline, body });
    }
    // A stream that is closed reports no state. This one holds nothing at the server.
    const body = JSON.stringify({ baton, requests: [request] });
    const outcome = await this.#run({ body, baton: undefined, purpose: 'read' });
    if (!('results' in outcome)) return outcome;
    this.#state = outcome.state ?? this.#state;
    return { results: [...outcome.results, closed], baton: null };
  }
}

const loneSettingIn = ({ body, purpose }: Pipeline): object | undefined => {
  if (purpose !== 'write' || body.length > bodyLengthMax) return undefined;
  const [request, ...others] = requestsIn(body);
  const sql = request?.stmt?.sql ?? request?.sql ?? '';
  return others.length === 1 && setting.test(sql.replace(leadingComments, ''))
    ? request
    : undefined;
};
