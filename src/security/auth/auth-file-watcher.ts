// Watches the auth file and keeps its last accepted text. It compares contents, not timestamps, so
// it also notices renames and copies that preserve times.

import type { FileGroup } from '#base/configured-files/file-group.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import type { Message } from '#base/json/message-shape.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { usersReplySchema } from './reload-schema.ts';

/**
 * The result of reloading the auth file. `cutOff` counts the connections that were closed because
 * their credentials were revoked. `kept`: the reload failed, and the previous users stay in force.
 */
export type UsersReply = Message<typeof usersReplySchema>;

/** The polling interval. A change takes effect once two polls have seen the same text. */
const pollIntervalMs = 1000;

export interface AuthFileWatcherOptions {
  readonly path: string;
  readonly files: Pick<FileGroup, 'poll' | 'refresh' | 'isIdle'>;
  /** Reads the copy in `files`. @throws CodedError if it is missing or not private */
  readonly read: () => string;
  /** Gives the text to all API servers, or to none. */
  readonly apply: (text: string) => Promise<UsersReply>;
  /** Called after every reload, for the audit log. */
  readonly onReloaded: (reason: string, reply: UsersReply, requestId: string | undefined) => void;
  readonly log: Logger;
}

/** Holds the last valid text and polls for changes. */
export class AuthFileWatcher {
  readonly #options: AuthFileWatcherOptions;
  #text: string;
  /** The text or error message of the last poll, and of the last reload attempt. */
  #lastPolled: string;
  #lastAttempted: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #lastReload: Promise<unknown> = Promise.resolve();

  /** @throws what `read` throws */
  constructor(options: AuthFileWatcherOptions) {
    this.#options = options;
    this.#text = options.read();
    this.#lastPolled = this.#text;
    this.#lastAttempted = this.#text;
  }

  /** The text that the API servers have. */
  get text(): string {
    return this.#text;
  }

  /** Starts polling. */
  watch(): void {
    this.#timer = setInterval(() => void this.#poll(), pollIntervalMs);
    this.#timer.unref();
  }

  /** Reloads now. Calls are serialized, so the last one sees the latest text. */
  reload(reason: string, requestId?: string): Promise<UsersReply> {
    const result = this.#lastReload.then(() => this.#reloadNow(reason, requestId));
    this.#lastReload = result;
    return result;
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #poll(): Promise<void> {
    const { files } = this.#options;
    if (!files.isIdle) return;
    await files.poll();
    const previous = this.#lastPolled;
    this.#lastPolled = this.#readTextOrError();
    // A file that is still being written will differ at the next poll.
    if (this.#lastPolled === previous && this.#lastPolled !== this.#lastAttempted)
      void this.reload('the file changed');
  }

  #readTextOrError(): string {
    try {
      return this.#options.read();
    } catch (error) {
      return messageOf(error);
    }
  }

  async #reloadNow(reason: string, requestId: string | undefined): Promise<UsersReply> {
    const { path, log } = this.#options;
    const result = await this.#apply();
    if (result.kind === 'reloaded') {
      const { added, removed, changed, revoked } = result.reload;
      const { cutOff } = result;
      log.info(
        { reason, requestId, added, removed, changed, revoked, cutOff },
        'the auth file was reloaded',
      );
    } else {
      const { message } = result;
      log.error(
        { reason, requestId, path, message },
        `the auth file ${result.code === 'timeout' ? 'does not respond' : 'is invalid'}; keeping the previous users`,
      );
    }
    this.#options.onReloaded(reason, result, requestId);
    return result;
  }

  async #apply(): Promise<UsersReply> {
    try {
      await this.#options.files.refresh();
    } catch (error) {
      // A file that does not respond was not tried, so a later poll still finds any change.
      return failedReload(error);
    }
    let text: string;
    try {
      text = this.#options.read();
    } catch (error) {
      this.#lastAttempted = messageOf(error);
      return failedReload(error);
    }
    this.#lastAttempted = text;
    try {
      const result = await this.#options.apply(text);
      if (result.kind === 'reloaded') this.#text = text;
      // No API server was running, which says nothing about the text. The next poll tries again.
      else if (result.code === 'not_ready') this.#lastAttempted = undefined;
      return result;
    } catch (error) {
      return failedReload(error);
    }
  }
}

/** Converts an error into the reply of a failed reload. */
export const failedReload = (error: unknown): Extract<UsersReply, { kind: 'kept' }> => ({
  kind: 'kept',
  code: error instanceof CodedError ? error.code : 'internal',
  message: messageOf(error),
});
