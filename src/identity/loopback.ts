// Whether a host is this machine: what is `insecure` on the network is allowed there only.

/** An address of loopback, IPv6 with or without brackets; no name, whatever it resolves to. */
export const isLoopbackAddress = (host: string): boolean =>
  /^(?:::1|\[::1\]|127\.\d+\.\d+\.\d+)$/.test(host);

/** Such an address, or `localhost`. */
export const isLoopback = (host: string): boolean =>
  host === 'localhost' || isLoopbackAddress(host);
