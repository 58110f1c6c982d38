// Validates the DNS names and IP addresses in certificates. Wildcards, trailing dots, IPv6 zones
// and names that could be mistaken for IP addresses are rejected.

import { isIP, isIPv6 } from 'node:net';
import { CodedError } from '#base/errors.ts';

const hostsMax = 64;

/** RFC 1035: at most 63 bytes per label and 253 in total. */
const dnsName =
  /^(?=.{1,253}$)(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

const refuse = (text: string, message: string): never => {
  throw new CodedError('config_invalid', `invalid host ${JSON.stringify(text)}: ${message}`, {
    hint: 'use a DNS name such as n1.example.com or an IP address, without a port or brackets',
  });
};

/** The canonical notation of an IP address. */
export const normalizeAddress = (text: string): string =>
  isIPv6(text) ? new URL(`https://[${text}]`).hostname.slice(1, -1) : text;

/**
 * Returns a lowercase DNS name or a canonical IP address.
 *
 * @throws CodedError `config_invalid`
 */
export const parseHost = (text: string): string => {
  if (isIP(text) !== 0 && !text.includes('%')) return normalizeAddress(text);
  const name = text.toLowerCase();
  if (name.includes('*')) return refuse(text, 'wildcards are not supported');
  if (!dnsName.test(name)) return refuse(text, 'it is neither a DNS name nor an IP address');
  if (/(?:^|\.)(?:[0-9]+|0x[0-9a-f]*)$/.test(name)) {
    return refuse(text, 'a name that ends in a number is read as an IP address');
  }
  return name;
};

/**
 * Parses hosts and removes duplicates, preserving their order.
 *
 * @throws CodedError `config_invalid` if one is malformed, or there are none or too many
 */
export const parseHosts = (texts: readonly string[]): readonly string[] => {
  const hosts = new Set(texts.map(parseHost));
  if (hosts.size > 0 && hosts.size <= hostsMax) return [...hosts];
  throw new CodedError('config_invalid', `a certificate requires 1 to ${hostsMax} hosts`, {
    hint: 'list each DNS name and IP address used to reach this machine',
  });
};

/** Every HTTPS certificate of a node names these, for clients on its own machine. */
export const loopbackHosts = ['127.0.0.1', 'localhost'];
