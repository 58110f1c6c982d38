// Runs the pipelines of one client, for `createClient` and `connection` alike.

import { Call, type Outcome } from './call.ts';
import { Credentials } from './credentials.ts';
import { KeptPragma } from './kept-pragma.ts';
import { type ConnectionOptions, type Settings, settingsFrom } from './options.ts';
import { closingPipeline, type Pipeline, rolledBack, type TransactionKind } from './pipeline.ts';
import { conflictOfRun, noteWrite } from './retrying.ts';
import { Session } from './session.ts';
import { Slots } from './slots.ts';
import { Stopwatch } from './time.ts';

/** If a rollback takes longer, the leader ends the transaction by itself. */
const rollbackMsMax = 5000;
/** After this long, a cluster that lacked concurrent transactions may have been upgraded. */
const upgradeMs = 60_000;

export class Dispatcher {
  readonly settings: Settings;
  readonly #session: Session;
  /** Each sort of call has its own, so that those which wait for the writer delay no others. */
  readonly #slots: Readonly<Record<'read' | 'write' | TransactionKind, Slots>>;
  readonly #keptPragma: KeptPragma | undefined;
  #sinceConcurrentRefused: Stopwatch | undefined;
  #isClosed = false;

  /** @throws TypeError with the code `OPTION_INVALID` */
  constructor(options: ConnectionOptions) {
    this.settings = settingsFrom(options);
    this.#session = new Session(this.settings, new Credentials(options));
    const { concurrency, timeoutMs, keepForeignKeysPragma } = this.settings;
    this.#slots = {
      read: new Slots(concurrency, timeoutMs),
      write: new Slots(concurrency, timeoutMs),
      writer: new Slots(concurrency, timeoutMs),
      snapshot: new Slots(concurrency, timeoutMs),
      // These share a socket, and get faster as more of them share each commit.
      concurrent: new Slots(2 * concurrency, timeoutMs),
    };
    if (keepForeignKeysPragma) this.#keptPragma = new KeptPragma((one) => this.#run(one));
  }

  /** A node has lately refused `BEGIN CONCURRENT`, as those before 2.1 do. */
  get lacksConcurrent(): boolean {
    return (this.#sinceConcurrentRefused?.elapsedMs ?? Infinity) < upgradeMs;
  }

  /** @param baton of the refused stream, which holds nothing at the server */
  noteConcurrentRefused(baton: string): void {
    this.#session.takeOwner(baton)?.socket?.release();
    this.#sinceConcurrentRefused = new Stopwatch();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Ends by the deadline. Rejects only as the token function does, before anything has run. */
  run(pipeline: Pipeline): Promise<Outcome> {
    const kept = pipeline.baton === undefined ? this.#keptPragma : undefined;
    return kept === undefined ? this.#run(pipeline) : kept.run(pipeline);
  }

  /** Rolls back the transactions that are between two calls. Calls in progress run to their end. */
  close(): void {
    this.#isClosed = true;
    for (const baton of this.#session.batons) void this.run(closingPipeline(baton));
    this.#session.sockets.close();
  }

  #run(pipeline: Pipeline): Promise<Outcome> {
    const { purpose } = pipeline;
    if (purpose === 'rollback' || purpose === 'close') return this.#giveUp(pipeline);
    const conflict = purpose === 'write' ? conflictOfRun() : undefined;
    if (conflict !== undefined) return Promise.resolve(conflict);
    const pending = this.#runInSlot(pipeline, this.settings.timeoutMs);
    return purpose === 'write' || purpose === 'commit' ? noteWrite(pending) : pending;
  }

  #runInSlot(pipeline: Pipeline, timeoutMs: number): Promise<Outcome> {
    const { purpose, baton } = pipeline;
    const call = new Call(this.#session, pipeline, timeoutMs);
    const slots = this.#slots[purpose === 'read' || purpose === 'write' ? purpose : call.kind];
    // An open transaction never waits, because all slots may be held by calls that wait for it.
    return baton === undefined ? slots.run(() => call.run()) : slots.runAtOnce(() => call.run());
  }

  async #giveUp(pipeline: Pipeline): Promise<Outcome> {
    const timeoutMs = Math.min(this.settings.timeoutMs, rollbackMsMax);
    const outcome = await this.#runInSlot(pipeline, timeoutMs);
    // Nothing can commit the transaction now, and an error would hide why it was rolled back.
    return pipeline.purpose === 'rollback' && !('results' in outcome) ? rolledBack : outcome;
  }
}
