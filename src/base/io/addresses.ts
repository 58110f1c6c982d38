// IP addresses and CIDR ranges. An IPv4-mapped IPv6 address counts as its IPv4 address.
import ipaddr from 'ipaddr.js';

type Address = ipaddr.IPv4 | ipaddr.IPv6;

export interface AddressRange {
  readonly network: Address;
  readonly prefixBits: number;
}

/** Rejects the ambiguous IPv4 forms that ipaddr.js accepts, such as `10.1` and `010.0.0.1`. */
const parseAddress = (text: string): Address | undefined => {
  const [withoutZone = ''] = text.split('%', 1);
  const isValid =
    ipaddr.IPv4.isValidFourPartDecimal(withoutZone) || ipaddr.IPv6.isValid(withoutZone);
  return isValid ? ipaddr.process(withoutZone) : undefined;
};

const rangePattern = /^([0-9a-fA-F.:]+)(?:\/(0|[1-9]\d{0,2}))?$/;

/** Parses `192.0.2.0/24`, `2001:db8::/32` or a single address. A string result is an error. */
export const parseAddressRange = (text: string): AddressRange | string => {
  const [, address = '', prefix] = rangePattern.exec(text) ?? [];
  const network = parseAddress(address);
  const [family, bitsMax] = network?.kind() === 'ipv4' ? [ipaddr.IPv4, 32] : [ipaddr.IPv6, 128];
  const prefixBits = prefix === undefined ? bitsMax : Number(prefix);
  if (network === undefined || prefixBits > bitsMax) {
    return `${JSON.stringify(text)} is not an address range such as 192.0.2.0/24 or 2001:db8::/32`;
  }
  const first = family.networkAddressFromCIDR(`${network.toString()}/${prefixBits}`);
  if (first.toString() !== network.toString()) {
    return `${JSON.stringify(text)} has bits set after its prefix; use the first address of the range`;
  }
  return { network, prefixBits };
};

/** Whether a socket's remote address is in one of the ranges. */
export const inRanges = (address: string, ranges: readonly AddressRange[]): boolean => {
  const parsed = parseAddress(address);
  return ranges.some(
    ({ network, prefixBits }) =>
      parsed?.kind() === network.kind() && parsed.match(network, prefixBits),
  );
};

/** The listen host for all addresses, IPv6 and IPv4. `0.0.0.0` is IPv4 only. */
export const allAddresses = '::';

/**
 * The `host` to bind. Without one, Node.js binds `::` for both families, or `0.0.0.0` if the
 * machine has no IPv6.
 */
export const bindHostOf = (host: string): string | undefined =>
  host === allAddresses ? undefined : host;

/** A socket that listens for both families reports `192.0.2.1` as `::ffff:192.0.2.1`. */
export const unmapped = (address: string): string => address.replace(/^::ffff:(?=\d+\.)/, '');

/** The key for per-client limits: an IPv4 address, or the /64 of an IPv6 address. */
export const sourceOf = (address: string): string => {
  const parsed = address.includes(':') ? parseAddress(address) : undefined;
  if (!(parsed instanceof ipaddr.IPv6)) return parsed?.toString() ?? address;
  const groups = parsed.parts.slice(0, 4).map((part) => part.toString(16));
  return `${groups.join(':')}::/64`;
};
