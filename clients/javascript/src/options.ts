// The options of `connection`, and their validation.

import { readFileSync } from 'node:fs';
import { createSecureContext, type SecureContext } from 'node:tls';

/** PEM text, its bytes, or the path of a file that has it. A file is read once. */
export type Pem = string | Uint8Array;

/** An option may be undefined, so that an environment variable can be passed as it is. */
export interface ConnectionOptions {
  /**
   * The `https://` URL of each node, or that of a load balancer. A string may have several, with
   * commas between them. No other address is ever contacted.
   */
  readonly urls: string | readonly string[] | undefined;
  /** A token from `stockade user token add`, or a JSON Web Token. */
  readonly token?: string | undefined;
  /** The only CA certificates to trust for these URLs. By default, those that Node.js trusts. */
  readonly ca?: Pem | undefined;
  /** A client certificate. It needs `key`. */
  readonly cert?: Pem | undefined;
  /** The private key of `cert`. */
  readonly key?: Pem | undefined;
  /** The deadline of each call, with all its waits and repeats. 120,000 by default. */
  readonly timeoutMs?: number | undefined;
  /** How many statements and batches run at once, outside transactions. 20 by default. */
  readonly concurrency?: number | undefined;
}

const defaultTimeoutMs = 120_000;
/** The most that a timer can wait. */
const countMax = 2 ** 31 - 1;
/** As in `@libsql/client`. */
const defaultConcurrency = 20;

/** Valid options, with their defaults. */
export interface Settings {
  readonly urls: readonly [URL, ...URL[]];
  readonly token: string | undefined;
  readonly secureContext: SecureContext;
  readonly timeoutMs: number;
  readonly concurrency: number;
}

/**
 * Validates the options, and reads the files that they name.
 *
 * @throws TypeError that names the option. It never quotes a value, which may be a secret.
 */
export const settingsFrom = (options: ConnectionOptions): Settings => ({
  urls: urlsFrom(options.urls),
  token: tokenFrom(options.token),
  secureContext: secureContextFrom(options),
  timeoutMs: countFrom('timeoutMs', options.timeoutMs ?? defaultTimeoutMs),
  concurrency: countFrom('concurrency', options.concurrency ?? defaultConcurrency),
});

const invalid = (problem: string, cause?: unknown): TypeError =>
  Object.assign(new TypeError(`stockadedb-client: ${problem}`, cause ? { cause } : {}), {
    code: 'OPTION_INVALID',
  });

const urlsFrom = (urls: ConnectionOptions['urls'] = []): Settings['urls'] => {
  const texts = typeof urls === 'string' ? urls.split(/[\s,]+/).filter(Boolean) : urls;
  const [first, ...others] = texts.map(urlFrom);
  if (first === undefined)
    throw invalid('"urls" is missing or empty; give the URL of each node, or of a load balancer');
  return [first, ...others];
};

const urlFrom = (text: string): URL => {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol === 'https:' && url.href === `${url.origin}/`) return url;
  throw invalid(
    'each of "urls" must begin with https:// and have no path, query or credentials, for example https://db1.example.com:4001',
  );
};

/** A token that was read from a file ends with a newline. */
const tokenFrom = (token: string | undefined): string | undefined => {
  const trimmed = token?.trim();
  if (trimmed === undefined || /^[!-~]+$/.test(trimmed)) return trimmed;
  throw invalid('"token" is empty, or has characters that no token has');
};

const countFrom = (name: string, value: number): number => {
  if (Number.isInteger(value) && value >= 1 && value <= countMax) return value;
  throw invalid(`"${name}" must be an integer from 1 to ${countMax}`);
};

const secureContextFrom = (options: ConnectionOptions): SecureContext => {
  const [ca, cert, key] = (['ca', 'cert', 'key'] as const).map((name) => {
    const source = options[name];
    return source === undefined ? undefined : pemFrom(name, source);
  });
  if ((cert === undefined) !== (key === undefined))
    throw invalid('a client certificate needs both "cert" and "key"');
  try {
    return createSecureContext({ ca, cert, key });
  } catch (error) {
    throw invalid('"cert" and "key" must be a certificate and its unencrypted key', error);
  }
};

const isPem = (text: string): boolean => text.includes('-----BEGIN ');

/** Node.js would accept any text as a CA, and then trust no server. */
const pemFrom = (name: string, source: Pem): string => {
  const isPath = typeof source === 'string' && !isPem(source);
  const text = Buffer.from(isPath ? readOptionFile(name, source) : source).toString();
  if (!isPem(text)) throw invalid(`"${name}" is not in PEM format`);
  return text;
};

const readOptionFile = (name: string, path: string): string => {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw invalid(`"${name}" is neither PEM text nor the path of a readable file (${code})`);
  }
};
