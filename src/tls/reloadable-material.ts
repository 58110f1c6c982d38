// Certificates and keys that may change while the server runs. All or nothing: what is read and
// fails a check changes nothing, and the last good material stays in use.

import { isDeepStrictEqual } from 'node:util';
import { CodedError } from '#errors.ts';
import type { Logger } from '#telemetry/logger.ts';

/** What a reload came to. */
export type Reload =
  | { readonly kind: 'unchanged' }
  | { readonly kind: 'reloaded' }
  /** The old material stays; `error` says why. */
  | { readonly kind: 'kept'; readonly error: CodedError };

/** Holds the material in use. */
export interface ReloadableMaterial<M> {
  /** The same object until something changed: listeners compare it to see whether to act. */
  current(): M;
  /**
   * Reads and checks again.
   *
   * @param accept judges what has changed: a CodedError that it throws keeps the old material
   */
  tryReload(accept?: (loaded: M) => void): Reload;
}

/**
 * Loads for the first time.
 *
 * @param load reads and checks everything, or throws
 * @throws whatever `load` throws: at start there is nothing to fall back on
 */
export const reloadableMaterial = <M>(load: () => M): ReloadableMaterial<M> => {
  let current = load();
  return {
    current: () => current,
    tryReload: (accept) => {
      let loaded: M;
      try {
        loaded = load();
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

// Notices that certificate files changed, without being told: looks now and then, takes what is in
// order, keeps the old ones otherwise and says why once.

/**
 * How often it looks: new files count within this. A look costs a millisecond of the loop, most of
 * it the check of signatures.
 */
export const materialLookEveryMs = 5000;

/** What is watched. */
export interface MaterialWatchOptions<M> {
  readonly material: ReloadableMaterial<M>;
  /** For the log: `peer` or `https`. */
  readonly what: string;
  readonly log: Pick<Logger, 'info' | 'error'>;
  /** Judges material that is in order by itself: a CodedError that it throws keeps the old. */
  readonly accept?: (loaded: M) => void;
  /** The new material is in use from now on. */
  readonly onReloaded: (before: M, now: M) => void;
}

/** See the head of this file. */
export class MaterialWatch<M> {
  readonly #options: MaterialWatchOptions<M>;
  #toldFault = '';

  constructor(options: MaterialWatchOptions<M>) {
    this.#options = options;
  }

  /** Looks now; what came of it. */
  look(): Reload {
    const { material, what, log, accept, onReloaded } = this.#options;
    const before = material.current();
    const reload = material.tryReload(accept);
    if (reload.kind === 'kept') this.#tellFault(reload.error);
    else this.#toldFault = '';
    if (reload.kind === 'reloaded') {
      log.info({ certificate: what }, 'certificate files changed and are in use');
      onReloaded(before, material.current());
    }
    return reload;
  }

  #tellFault(error: CodedError): void {
    if (error.message === this.#toldFault) return;
    this.#toldFault = error.message;
    const { what, log } = this.#options;
    log.error({ certificate: what, err: error }, 'certificate files cannot be used: old ones stay');
  }
}
