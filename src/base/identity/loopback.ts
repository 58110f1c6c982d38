// Loopback detection. Insecure settings are allowed only on loopback.

/** Whether `host` is a literal loopback address. Names are not resolved. */
export const isLoopbackAddress = (host: string): boolean =>
  /^(?:::1|\[::1\]|127\.\d+\.\d+\.\d+)$/.test(host);

/** Whether `host` is a loopback address or `localhost`. */
export const isLoopback = (host: string): boolean =>
  host === 'localhost' || isLoopbackAddress(host);
