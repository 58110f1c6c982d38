// The options of `createClient` and `connection`, and their validation.

import type { Purpose } from './pipeline.ts';

/** PEM text, its bytes, or the path of a file that has it. A file is read again when it changes. */
export type Pem = string | Uint8Array;

/** What `onEvent` is told. It has no credential, SQL or value. */
export type ConnectionEvent =
  | {
      /** An attempt has failed, and the call goes on. */
      readonly kind: 'repeat';
      readonly call: Purpose;
      /** The number of the attempt that has failed, from 1. */
      readonly attempt: number;
      /** Where that attempt went. */
      readonly url: string;
      /** Why it has failed, such as `UNREACHABLE` or `NO_LEADER`. */
      readonly code: string;
      /** Since the call began. */
      readonly elapsedMs: number;
    }
  | {
      /** Another node leads than before. */
      readonly kind: 'leader';
      readonly url: string;
    }
  | {
      /** No socket could be opened at this URL, so calls go there over HTTPS for a while. */
      readonly kind: 'https';
      readonly url: string;
      /** For people. */
      readonly reason: string;
    };

/** An option may be undefined, so that an environment variable can be passed as it is. */
export interface ConnectionOptions {
  /**
   * The `https://` URL of each node, or that of a load balancer. A string may have several, with
   * commas between them. No other address is ever contacted.
   */
  readonly urls: string | readonly string[] | undefined;
  /**
   * A token from `stockade user token add`, or a JSON Web Token. A function is called for each
   * call or transaction, so it should cache its token. If it throws, so does the call.
   */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined;
  /** The only CA certificates to trust for these URLs. By default, those that Node.js trusts. */
  readonly ca?: Pem | undefined;
  /** A client certificate. It needs `key`. */
  readonly cert?: Pem | undefined;
  /** The private key of `cert`. */
  readonly key?: Pem | undefined;
  /** The deadline of each call, with all its waits and repeats. 120,000 by default. */
  readonly timeoutMs?: number | undefined;
  /** How many reads run at once, how many writes, and how many transactions. 20 by default. */
  readonly concurrency?: number | undefined;
  /**
   * A call that is only `PRAGMA foreign_keys=OFF`, or `ON`, applies to all later calls. It is meant
   * for a process that runs migrations and nothing else.
   */
  readonly keepForeignKeysPragma?: boolean | undefined;
  /** Is told of repeats, changes of leader, and failed handshakes. Its errors are ignored. */
  readonly onEvent?: ((event: ConnectionEvent) => unknown) | undefined;
}

const defaultTimeoutMs = 120_000;
/** The most that a timer can wait. */
const countMax = 2 ** 31 - 1;
/** As in `@libsql/client`. */
const defaultConcurrency = 20;

/** Valid options, with their defaults. credentials.ts has the others. */
export interface Settings {
  readonly urls: readonly [URL, ...URL[]];
  readonly timeoutMs: number;
  readonly concurrency: number;
  readonly keepForeignKeysPragma: boolean;
  /** Never throws. */
  readonly report: (event: ConnectionEvent) => void;
}

/** @throws TypeError with the code `OPTION_INVALID` */
export const settingsFrom = (options: ConnectionOptions): Settings => ({
  urls: urlsFrom(options.urls),
  timeoutMs: countFrom('timeoutMs', options.timeoutMs ?? defaultTimeoutMs),
  concurrency: countFrom('concurrency', options.concurrency ?? defaultConcurrency),
  keepForeignKeysPragma: flagFrom('keepForeignKeysPragma', options.keepForeignKeysPragma ?? false),
  report: reporterFrom(options.onEvent),
});

/** @param problem names the option. It never quotes a value, which may be a secret. */
export const invalidOption = (problem: string): TypeError =>
  Object.assign(new TypeError(`stockadedb-client: ${problem}`), { code: 'OPTION_INVALID' });

const urlsFrom = (urls: ConnectionOptions['urls'] = []): Settings['urls'] => {
  const texts = typeof urls === 'string' ? urls.split(/[\s,]+/).filter(Boolean) : urls;
  const [first, ...others] = texts.map(urlFrom);
  if (first === undefined)
    throw invalidOption(
      '"urls" is missing or empty; give the URL of each node, or of a load balancer',
    );
  return [first, ...others];
};

const urlFrom = (text: string): URL => {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol === 'https:' && url.href === `${url.origin}/`) return url;
  throw invalidOption(
    'each of "urls" must begin with https:// and have no path, query or credentials, for example https://db1.example.com:4001',
  );
};

const countFrom = (name: string, value: number): number => {
  if (Number.isInteger(value) && value >= 1 && value <= countMax) return value;
  throw invalidOption(`"${name}" must be an integer from 1 to ${countMax}`);
};

const flagFrom = (name: string, value: boolean): boolean => {
  if (typeof value === 'boolean') return value;
  throw invalidOption(`"${name}" must be true or false`);
};

/** An error of the listener must not end a call, whose write may have been applied. */
const reporterFrom = (onEvent: ConnectionOptions['onEvent']): Settings['report'] => {
  if (onEvent !== undefined && typeof onEvent !== 'function')
    throw invalidOption('"onEvent" must be a function');
  return (event) => {
    Promise.resolve(event)
      .then(onEvent)
      .catch(() => undefined);
  };
};
