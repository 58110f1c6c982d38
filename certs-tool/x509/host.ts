// Validates the DNS names and IP addresses in certificates. Wildcards, trailing dots, IPv6 zones
// and names that could be mistaken for IP addresses are rejected.

import { isIP, SocketAddress } from 'node:net';
import ipaddr from 'ipaddr.js';
import { CodedError } from '#errors.ts';

const hostsMax = 64;

/** RFC 1035: at most 63 bytes per label and 253 in total. */
const dnsName =
  /^(?=.{1,253}$)(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

/** A lowercase DNS name, or an IP address in canonical notation with its 4 or 16 bytes. */
export type Host =
  | { readonly kind: 'dns'; readonly text: string }
  | { readonly kind: 'ip'; readonly text: string; readonly bytes: Uint8Array };

const refuse = (text: string, message: string): never => {
  throw new CodedError('config_invalid', `invalid host ${JSON.stringify(text)}: ${message}`, {
    hint: 'use a DNS name such as n1.example.com or an IP address, without a port or brackets',
  });
};

/** Formats an IP address of 4 or 16 bytes. */
export const formatIpAddress = (bytes: Uint8Array): string => {
  if (bytes.length === 4) return bytes.join('.');
  const groups = Buffer.from(bytes).toString('hex').match(/.{4}/g) ?? [];
  return new SocketAddress({ address: groups.join(':'), family: 'ipv6' }).address;
};

const parseHost = (text: string): Host => {
  const version = text.includes('%') ? 0 : isIP(text);
  if (version !== 0) {
    // ipaddr.js would read ::1.2.3.4 as ::ffff:1.2.3.4; the URL parser converts it to hexadecimal.
    const normalized = version === 4 ? text : new URL(`https://[${text}]`).hostname.slice(1, -1);
    const bytes = Uint8Array.from(ipaddr.parse(normalized).toByteArray());
    return { kind: 'ip', text: formatIpAddress(bytes), bytes };
  }
  const name = text.toLowerCase();
  if (name.includes('*')) return refuse(text, 'wildcards are not supported');
  if (!dnsName.test(name)) return refuse(text, 'it is neither a DNS name nor an IP address');
  if (/(?:^|\.)(?:[0-9]+|0x[0-9a-f]*)$/.test(name)) {
    return refuse(text, 'a name that ends in a number is read as an IP address');
  }
  return { kind: 'dns', text: name };
};

/**
 * Parses hosts and removes duplicates, preserving their order.
 *
 * @throws CodedError `config_invalid` if one is malformed, or there are none or too many
 */
export const parseHosts = (texts: readonly string[]): readonly Host[] => {
  const hosts = new Map(texts.map(parseHost).map((host) => [host.text, host]));
  if (hosts.size > 0 && hosts.size <= hostsMax) return [...hosts.values()];
  throw new CodedError('config_invalid', `a certificate requires 1 to ${hostsMax} hosts`, {
    hint: 'list each DNS name and IP address used to reach this machine',
  });
};
