// Reads and validates the options `ca`, `cert` and `key`. Node.js would accept any text as a CA,
// and then trust no server.

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createSecureContext } from 'node:tls';
import { invalidOption, type Pem } from './options.ts';

type Name = 'ca' | 'cert' | 'key';

export type PemSources = Readonly<Record<Name, Pem | undefined>>;

/** Options of `node:https`, as PEM text. */
export type Tls = Readonly<Partial<Record<Name, string>>>;

const beginning = '-----BEGIN';

/**
 * The text of a token or of PEM, which is ASCII. PowerShell writes files in UTF-16. Read as UTF-8,
 * also by the application, they begin with two invalid bytes, and have a NUL for each character.
 */
export const asciiOf = (source: Pem): string => {
  const text = Buffer.from(source).toString();
  return text.startsWith('\ufffd\ufffd') ? text.slice(2).replaceAll('\0', '') : text;
};

/** Otherwise the option has the PEM itself. */
export const isPath = (source: Pem | undefined): source is string =>
  typeof source === 'string' && !asciiOf(source).includes(beginning);

/** @throws TypeError with the code `OPTION_INVALID` */
export const tlsFrom = ({ ca, cert, key }: PemSources): Tls => {
  const trust = ca === undefined ? {} : { ca: certificatesFrom('ca', ca) };
  if (cert === undefined && key === undefined) return trust;
  if (cert === undefined || key === undefined)
    throw invalidOption('a client certificate needs both "cert" and "key"');
  const pair = { cert: certificatesFrom('cert', cert), key: blocksFrom('key', key).join('') };
  if (isPair(pair.cert, pair.key)) return { ...trust, ...pair };
  throw invalidOption('"cert" and "key" must be a certificate and its unencrypted key');
};

const isPair = (certificate: string, key: string): boolean => {
  try {
    // This refuses what TLS cannot use, but in some runtimes not the key of another certificate.
    createSecureContext({ cert: certificate, key });
    return new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key));
  } catch {
    return false;
  }
};

const certificatesFrom = (name: Name, source: Pem): string => {
  const blocks = blocksFrom(name, source).filter((block) => block.includes('CERTIFICATE-----'));
  if (blocks.length > 0 && blocks.every(isCertificate)) return blocks.join('');
  throw invalidOption(`"${name}" has no certificate, or a damaged one`);
};

const isCertificate = (block: string): boolean => {
  try {
    return new X509Certificate(block).validTo !== '';
  } catch {
    return false;
  }
};

/** Restores the line breaks, which a variable often has as `\n` or as spaces. */
const blocksFrom = (name: Name, source: Pem): readonly string[] => {
  const text = asciiOf(isPath(source) ? readOptionFile(name, source) : source);
  const matches = [...text.matchAll(/-----BEGIN ([A-Z\d ]+)-----([^-]*)-----END \1-----/g)];
  if (matches.length === 0 || matches.length !== text.split(beginning).length - 1)
    throw invalidOption(`"${name}" is not in PEM format, or is cut off or encrypted`);
  return matches.map(([, label, body = '']) => {
    const lines = body.replace(/\\+[rn]|\s/g, '').replace(/.{1,64}/g, '$&\n');
    return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
  });
};

const readOptionFile = (name: Name, path: string): string => {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw invalidOption(`"${name}" is neither PEM text nor the path of a readable file (${code})`);
  }
};
