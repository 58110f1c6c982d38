// A node's own addresses. That they do not overlap is checked when the configuration is loaded, and
// before a join token is spent.
import { CodedError } from '#base/errors.ts';

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface ListenAddresses {
  readonly http: Address;
  readonly peer: Address;
  /** Open only while a node is being admitted. */
  readonly join: Address;
}

/** Parses `host:port` or `[address]:port`. Port 0 means any free port. */
export const parseAddress = (text: string): Address | undefined => {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  return host === undefined || port > 65_535 ? undefined : { host, port };
};

/** The default join address: the next port, or an ephemeral one. */
export const nextPort = ({ host, port }: Address): Address => ({
  host,
  port: port === 0 || port === 65_535 ? 0 : port + 1,
});

/** Whether the host means "all interfaces", and so cannot be advertised. */
export const isWildcardAddress = (host: string): boolean => {
  const url = `http://${host.includes(':') ? `[${host}]` : host}`;
  return URL.canParse(url) && wildcardHosts.includes(new URL(url).hostname);
};

/** In the canonical form that URL parsing produces. */
const wildcardHosts: readonly string[] = ['0.0.0.0', '[::]', '[::ffff:0:0]'];

const overlap = (a: Address, b: Address): boolean =>
  a.port !== 0 &&
  a.port === b.port &&
  (isWildcardAddress(a.host) ||
    isWildcardAddress(b.host) ||
    normalizeHost(a.host) === normalizeHost(b.host));

const normalizeHost = (host: string): string =>
  host === 'localhost' ? '127.0.0.1' : host.toLowerCase();

/** @throws CodedError `config_invalid` if two addresses overlap */
export const requireDistinctAddresses = (addresses: ListenAddresses): void => {
  const pairs = [
    ['http', 'peer'],
    ['http', 'join'],
    ['peer', 'join'],
  ] as const;
  for (const [one, other] of pairs) {
    if (!overlap(addresses[one], addresses[other])) continue;
    throw new CodedError(
      'config_invalid',
      `${one}.listen and ${other}.listen are both on port ${addresses[one].port}`,
      {
        hint:
          other === 'join'
            ? 'join.listen defaults to one port above peer.listen. Choose distinct ports.'
            : 'Use distinct ports.',
      },
    );
  }
};
