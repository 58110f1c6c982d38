// The token and the certificates of a connection, which may change while the application runs.

import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { type ConnectionOptions, invalidOption } from './options.ts';
import { asciiOf, isPath, type PemSources, type Tls, tlsFrom } from './pem.ts';
import { Stopwatch } from './time.ts';

/** Files that could not be used are read again this often, even if they have not changed. */
const retryMs = 10_000;

/** What identifies the user of a request. */
export interface Credential {
  readonly token: string | undefined;
  readonly tls: Tls;
}

export class Credentials {
  readonly #token: ConnectionOptions['token'];
  readonly #sources: PemSources;
  readonly #paths: readonly string[];
  #version: string;
  #tls: Tls;
  #sinceFailure: Stopwatch | undefined;

  /** @throws TypeError with the code `OPTION_INVALID` */
  constructor({ token, ca, cert, key }: ConnectionOptions) {
    this.#token = token === undefined || typeof token === 'function' ? token : tokenFrom(token);
    // The files are read again later, when the working directory may be another.
    const absolute = (source: typeof ca) => (isPath(source) ? resolve(source) : source);
    this.#sources = { ca: absolute(ca), cert: absolute(cert), key: absolute(key) };
    this.#paths = Object.values(this.#sources).filter(isPath);
    this.#version = versionOf(this.#paths);
    this.#tls = tlsFrom(this.#sources);
  }

  /** Rejects as the token function does, or with `OPTION_INVALID` if that returns no token. */
  current(): Credential | Promise<Credential> {
    const token = this.#token;
    if (typeof token !== 'function') return { token, tls: this.currentTls() };
    return (async () => ({ token: tokenFrom(await token()), tls: this.currentTls() }))();
  }

  /** The same user as `credential`, with the current CAs unless the certificate has changed. */
  keep(credential: Credential): Credential {
    const tls = this.currentTls();
    return tls.cert === credential.tls.cert ? { ...credential, tls } : credential;
  }

  /**
   * The same object until a file changes. A renewal is seldom atomic: a file may be empty for a
   * moment, or a key may not match its certificate yet. The last usable content then stays in use.
   */
  currentTls(): Tls {
    const version = versionOf(this.#paths);
    const isDue = (this.#sinceFailure?.elapsedMs ?? 0) > retryMs;
    if (version === this.#version && !isDue) return this.#tls;
    this.#version = version;
    try {
      this.#tls = tlsFrom(this.#sources);
      this.#sinceFailure = undefined;
    } catch {
      this.#sinceFailure = new Stopwatch();
    }
    return this.#tls;
  }
}

/** Changes whenever one of the files is written or replaced. */
const versionOf = (paths: readonly string[]): string => {
  try {
    const statuses = paths.map((path) => statSync(path));
    return statuses.map(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`).join();
  } catch {
    return 'missing';
  }
};

/** A token that was read from a file ends with a newline. */
const tokenFrom = (token: unknown): string => {
  const trimmed = typeof token === 'string' ? asciiOf(token).trim() : '';
  if (/^[!-~]+$/.test(trimmed)) return trimmed;
  throw invalidOption('"token" is empty or no string, or has characters that no token has');
};
