// Reloads certificates and keys while the server runs. A reload is atomic: if any check fails, the
// previous material stays in use.

import { isDeepStrictEqual } from 'node:util';
import { CodedError, describeFailure } from '#base/errors.ts';
import type { Logger } from '#base/telemetry/logger.ts';

export type ReloadResult =
  | { readonly kind: 'unchanged' }
  | { readonly kind: 'reloaded' }
  /** The reload failed with `error`, and the previous material remains in use. */
  | { readonly kind: 'kept'; readonly error: CodedError };

/** Holds the material in use. */
export interface ReloadableMaterial<M> {
  /** Returns the same object until the files change, so callers can compare by identity. */
  current(): M;
  /**
   * Reads and validates the files again.
   * @param accept an extra check on changed material; throws a CodedError to reject it
   */
  tryReload(accept?: (loaded: M) => void): ReloadResult;
}

/**
 * Performs the initial load.
 * @param load reads and validates the files. For a reload, it gets the material in use.
 * @throws the error from `load`, since there is no previous material at startup
 */
export const reloadableMaterial = <M>(load: (inUse?: M) => M): ReloadableMaterial<M> => {
  let current = load();
  return {
    current: () => current,
    tryReload: (accept) => {
      let loaded: M;
      try {
        loaded = load(current);
        if (isDeepStrictEqual(loaded, current)) return { kind: 'unchanged' };
        accept?.(loaded);
      } catch (error) {
        if (error instanceof CodedError) return { kind: 'kept', error };
        throw error;
      }
      current = loaded;
      return { kind: 'reloaded' };
    },
  };
};

/** The polling interval. A poll takes about a millisecond, mostly to verify signatures. */
export const materialPollIntervalMs = 5000;

export interface MaterialWatchOptions<M> {
  readonly material: ReloadableMaterial<M>;
  /** For the log: `peer` or `https`. */
  readonly what: string;
  readonly log: Pick<Logger, 'info' | 'error'>;
  /** An extra check on valid material. Throws a CodedError to reject it. */
  readonly accept?: (loaded: M) => void;
  /** Called once the new material is in use. */
  readonly onReloaded: (previous: M, now: M) => void;
}

/** Reloads changed files and logs the result. A repeated failure is logged once. */
export class MaterialWatch<M> {
  readonly #options: MaterialWatchOptions<M>;
  #failure: CodedError | undefined;

  constructor(options: MaterialWatchOptions<M>) {
    this.#options = options;
  }

  /** Why the last poll did not take the files, and what to do. Undefined if they are in use. */
  get refusal(): string | undefined {
    return this.#failure && describeFailure(this.#failure);
  }

  /** Checks the files now. */
  poll(): ReloadResult {
    const { material, what, log, accept, onReloaded } = this.#options;
    const previous = material.current();
    const reload = material.tryReload(accept);
    if (reload.kind === 'kept') this.#logError(reload.error);
    this.#failure = reload.kind === 'kept' ? reload.error : undefined;
    if (reload.kind === 'reloaded') {
      log.info({ certificate: what }, 'reloaded the changed certificate files');
      onReloaded(previous, material.current());
    }
    return reload;
  }

  #logError(error: CodedError): void {
    if (error.message === this.#failure?.message) return;
    const { what, log } = this.#options;
    log.error(
      { certificate: what, err: error },
      'certificate files cannot be used; keeping the previous certificates',
    );
  }
}
