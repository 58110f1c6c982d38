// Waiting for a condition, with a deadline.

/** The timeout for expected events. It is generous, to allow for overloaded machines. */
export const timeoutMs = 180_000;

/** Polls until `condition` returns a value. JSON's null is none. Fails after `waitMsMax`. */
export const eventually = async <T>(
  description: string,
  condition: () => Promise<T | undefined | null | false>,
  waitMsMax = timeoutMs,
): Promise<T> => {
  const startMs = performance.now();
  while (performance.now() < startMs + waitMsMax) {
    const since = performance.now();
    const value = await condition();
    if (value !== undefined && value !== null && value !== false) return value;
    // Polling must not starve the awaited process of CPU.
    const pauseMs = Math.min(200, 20 + (since - startMs) / 20 + 2 * (performance.now() - since));
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  throw new Error(`timed out waiting until: ${description}`);
};
