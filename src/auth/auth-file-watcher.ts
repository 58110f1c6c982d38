// Watches the auth file and keeps its last accepted text. It compares contents, not timestamps, so
// it also notices renames and copies that preserve times.

import type { ErrorCode } from '#errors.ts';
import { CodedError } from '#errors.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { AuthReload } from './auth-file.ts';

/** The result of reloading the auth file. */
export type UsersReply =
  | { readonly kind: 'reloaded'; readonly reload: AuthReload; readonly cutOff: number }
  | { readonly kind: 'kept'; readonly code: ErrorCode; readonly message: string };

/** How often the file is looked at; a change counts when it was the same twice. */
const lookMs = 1000;

/** What the supervisor works with. */
export interface AuthFileSupervisorOptions {
  readonly path: string;
  /** Reads the file. @throws CodedError when it is not there or others can touch it */
  readonly read: () => string;
  /** Gives the text to all API servers, or to none. */
  readonly apply: (text: string) => Promise<UsersReply>;
  /** Told of every reload; for the audit. */
  readonly onReloaded: (why: string, reply: UsersReply, requestId: string | undefined) => void;
  readonly log: Logger;
}

/** Keeps the last good text and looks for a new one. */
export class AuthFileWatcher {
  readonly #options: AuthFileSupervisorOptions;
  #text: string;
  /** What was there at the last look, and what was last tried; errors by their message. */
  #seen: string;
  #tried: string;
  #timer: NodeJS.Timeout | undefined;
  #last: Promise<unknown> = Promise.resolve();

  /** @throws what `read` throws */
  constructor(options: AuthFileSupervisorOptions) {
    this.#options = options;
    this.#text = options.read();
    this.#seen = this.#text;
    this.#tried = this.#text;
  }

  /** The text that the API servers have. */
  get text(): string {
    return this.#text;
  }

  /** Begins to look at the file. */
  watch(): void {
    this.#timer = setInterval(() => this.#look(), lookMs);
    this.#timer.unref();
  }

  /** Reads the file now. One after the other: the last wish sees the last text. */
  reload(why: string, requestId?: string): Promise<UsersReply> {
    const result = this.#last.then(() => this.#reloadNow(why, requestId));
    this.#last = result;
    return result;
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #look(): void {
    const before = this.#seen;
    this.#seen = this.#contentNow();
    // A file that is just being written looks different at the next look.
    if (this.#seen === before && this.#seen !== this.#tried) void this.reload('the file changed');
  }

  #contentNow(): string {
    try {
      return this.#options.read();
    } catch (error) {
      return messageOf(error);
    }
  }

  async #reloadNow(why: string, requestId: string | undefined): Promise<UsersReply> {
    const { path, log } = this.#options;
    const result = await this.#apply();
    if (result.kind === 'reloaded') {
      const { added, removed, changed, revoked } = result.reload;
      const { cutOff } = result;
      log.info(
        { why, requestId, added, removed, changed, revoked, cutOff },
        'the auth file was reloaded',
      );
    } else {
      const { message } = result;
      log.error(
        { why, requestId, path, message },
        'THE AUTH FILE IS REFUSED: the users of the last good one stay in force',
      );
    }
    this.#options.onReloaded(why, result, requestId);
    return result;
  }

  async #apply(): Promise<UsersReply> {
    let text: string;
    try {
      text = this.#options.read();
    } catch (error) {
      this.#tried = messageOf(error);
      return keptFor(error);
    }
    this.#tried = text;
    try {
      const result = await this.#options.apply(text);
      if (result.kind === 'reloaded') this.#text = text;
      return result;
    } catch (error) {
      return keptFor(error);
    }
  }
}

const messageOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

/** For whatever kept a text from being taken. */
export const keptFor = (error: unknown): Extract<UsersReply, { kind: 'kept' }> => ({
  kind: 'kept',
  code: error instanceof CodedError ? error.code : 'internal',
  message: messageOf(error),
});
