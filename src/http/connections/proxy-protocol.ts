// Parses the header with which a TCP proxy passes on its client's address, versions 1 and 2.
// https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
import { isIP, SocketAddress } from 'node:net';

export type ProxyHeader =
  | { readonly kind: 'incomplete' | 'invalid' }
  | {
      readonly kind: 'complete';
      /** Length of the header in bytes. The client's own data follows it. */
      readonly length: number;
      /** Undefined when the proxy speaks for itself, as in a health check. */
      readonly address: string | undefined;
    };

const incomplete = { kind: 'incomplete' } as const;
const invalid = { kind: 'invalid' } as const;

const v1Signature = Buffer.from('PROXY ');
const v1BytesMax = 107;
const v1Line = /^PROXY TCP([46]) ([\da-fA-F.:]+) ([\da-fA-F.:]+) (\d{1,5}) (\d{1,5})$/;

const v2Signature = Buffer.from('\r\n\r\n\0\r\nQUIT\n');
const v2FixedBytes = 16;
/** Includes extensions, which are skipped. nginx has the same limit. */
const v2BytesMax = 4096;
const v2Command = { local: 0x20, proxy: 0x21 };
const v2Family = { unspecified: 0x00, tcp4: 0x11, tcp6: 0x21, unix: 0x31 };

/** Parses the bytes received on a connection so far. */
export const parseProxyHeader = (bytes: Buffer): ProxyHeader => {
  if (matchesSoFar(bytes, v1Signature)) return parseV1(bytes);
  return matchesSoFar(bytes, v2Signature) ? parseV2(bytes) : invalid;
};

const matchesSoFar = (bytes: Buffer, signature: Buffer): boolean =>
  bytes.subarray(0, signature.length).equals(signature.subarray(0, bytes.length));

const parseV1 = (bytes: Buffer): ProxyHeader => {
  const end = bytes.subarray(0, v1BytesMax).indexOf('\r\n');
  if (end < 0) return bytes.length < v1BytesMax ? incomplete : invalid;
  const line = bytes.toString('latin1', 0, end);
  const length = end + 2;
  if (/^PROXY UNKNOWN(?: |$)/.test(line)) return { kind: 'complete', length, address: undefined };
  const [, version, source = '', destination = '', ...ports] = v1Line.exec(line) ?? [];
  if (isIP(source) !== Number(version) || isIP(destination) !== Number(version)) return invalid;
  if (ports.some((port) => Number(port) > 0xffff)) return invalid;
  return { kind: 'complete', length, address: version === '4' ? source : canonicalIpv6(source) };
};

const parseV2 = (bytes: Buffer): ProxyHeader => {
  if (bytes.length < v2FixedBytes) return incomplete;
  const command = bytes.readUInt8(12);
  const family = bytes.readUInt8(13);
  const length = v2FixedBytes + bytes.readUInt16BE(14);
  if (command !== v2Command.local && command !== v2Command.proxy) return invalid;
  if (length > v2BytesMax) return invalid;
  if (bytes.length < length) return incomplete;
  if (command === v2Command.local || family === v2Family.unspecified || family === v2Family.unix) {
    return { kind: 'complete', length, address: undefined };
  }
  // Source address, destination address, then two ports of two bytes each.
  const block = bytes.subarray(v2FixedBytes, length);
  if (family === v2Family.tcp4 && block.length >= 12) {
    return { kind: 'complete', length, address: block.subarray(0, 4).join('.') };
  }
  if (family === v2Family.tcp6 && block.length >= 36) {
    const groups = Array.from({ length: 8 }, (_, at) => block.readUInt16BE(2 * at).toString(16));
    return { kind: 'complete', length, address: canonicalIpv6(groups.join(':')) };
  }
  return invalid;
};

const canonicalIpv6 = (address: string): string =>
  new SocketAddress({ address, family: 'ipv6' }).address;
