// Runs the pipelines of one client, for `createClient` and `connection` alike.

import { Call, type Outcome } from './call.ts';
import { Credentials } from './credentials.ts';
import { type ConnectionOptions, type Settings, settingsFrom } from './options.ts';
import { closingPipeline, type Pipeline, rolledBack } from './pipeline.ts';
import { noteWrite } from './retrying.ts';
import { Session } from './session.ts';
import { Slots } from './slots.ts';

/** If a rollback takes longer, the leader ends the transaction by itself. */
const rollbackMsMax = 5000;

export class Dispatcher {
  readonly settings: Settings;
  readonly #session: Session;
  /** Writes may wait for a transaction, which must not delay a read. */
  readonly #slots: Readonly<Record<'read' | 'write', Slots>>;
  #isClosed = false;

  /** @throws TypeError with the code `OPTION_INVALID` */
  constructor(options: ConnectionOptions) {
    this.settings = settingsFrom(options);
    this.#session = new Session(this.settings, new Credentials(options));
    const { concurrency } = this.settings;
    this.#slots = { read: new Slots(concurrency), write: new Slots(concurrency) };
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Ends by the deadline. Rejects only as the token function does, before anything has run. */
  run(pipeline: Pipeline): Promise<Outcome> {
    const { purpose } = pipeline;
    if (purpose === 'rollback' || purpose === 'close') return this.#giveUp(pipeline);
    const call = new Call(this.#session, pipeline, this.settings.timeoutMs);
    // A transaction takes no slot, because all of them may be held by writes that wait for it.
    // The wait for a slot needs no timer: the calls ahead of this one have earlier deadlines.
    const slots = purpose === 'read' || purpose === 'write' ? this.#slots[purpose] : undefined;
    const pending = slots === undefined ? call.run() : slots.run(() => call.run());
    return purpose === 'write' || purpose === 'commit' ? noteWrite(pending) : pending;
  }

  /** Rolls back the transactions that are between two calls. Calls in progress run to their end. */
  close(): void {
    this.#isClosed = true;
    for (const baton of this.#session.batons) void this.run(closingPipeline(baton));
    this.#session.sockets.close();
  }

  async #giveUp(pipeline: Pipeline): Promise<Outcome> {
    const timeoutMs = Math.min(this.settings.timeoutMs, rollbackMsMax);
    const outcome = await new Call(this.#session, pipeline, timeoutMs).run();
    // Nothing can commit the transaction now, and an error would hide why it was rolled back.
    return pipeline.purpose === 'rollback' && !('results' in outcome) ? rolledBack : outcome;
  }
}
