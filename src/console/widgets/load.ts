// Loads data for a component, once or repeatedly.
import { useEffect, useState } from 'preact/hooks';

export interface Loaded<Value> {
  /** The last result. It stays while the next one loads, and if that fails. */
  readonly value: Value | undefined;
  readonly error: string | undefined;
  readonly isLoading: boolean;
}

export const messageOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

/** A request that hangs must not stop a live view. */
const pollTimeoutMs = 15_000;

/** Calls `load` whenever one of `inputs` changes, and again `pauseMs` after each result. */
export const useLoad = <Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  inputs: readonly unknown[],
  pauseMs?: number,
): Loaded<Value> => {
  const [state, setState] = useState<Loaded<Value>>({
    value: undefined,
    error: undefined,
    isLoading: true,
  });
  useEffect(() => {
    const controller = new AbortController();
    const run = async (): Promise<void> => {
      const timeout = pauseMs === undefined ? [] : [AbortSignal.timeout(pollTimeoutMs)];
      const result = await load(AbortSignal.any([controller.signal, ...timeout])).then(
        (value) => ({ value, error: undefined }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      if (controller.signal.aborted) return;
      setState((previous) => ({ ...previous, ...result, isLoading: false }));
      if (pauseMs !== undefined) setTimeout(() => controller.signal.aborted || void run(), pauseMs);
    };
    setState((previous) => ({ ...previous, isLoading: true }));
    void run();
    return () => controller.abort();
  }, inputs);
  return state;
};
