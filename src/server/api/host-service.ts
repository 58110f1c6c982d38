// What the node looks up for an API server, which is confined. Its rights would follow a file, not
// its name, but renewal replaces certificates, and a network manager the resolver's configuration.
import { lookup } from 'node:dns/promises';
import type { NodeConfig } from '#config/config.ts';
import { readPrivateText, readPublicText } from '#data-directory/node-files.ts';
import { toCodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';

/** No method takes a path: the API server gets these files and no others. */
export const createHostService = ({ http, auth }: NodeConfig) => ({
  /** The texts of `http.certificate`, `http.key` and `http.clientCa`, by path. */
  readHttpsFiles: (): Readonly<Record<string, string>> => ({
    [http.certificate]: readPublicText(http.certificate, systemFiles),
    [http.key]: readPrivateText(http.key, systemFiles),
    ...(http.clientCa === undefined
      ? {}
      : { [http.clientCa]: readPublicText(http.clientCa, systemFiles) }),
  }),

  readIssuerCa: (): string =>
    auth.issuerCa === undefined ? '' : readPublicText(auth.issuerCa, systemFiles),

  /** The addresses of an OpenID Connect issuer. */
  lookUp: (host: string) =>
    lookup(host, { all: true }).catch((error: unknown) => {
      throw toCodedError(error, 'unreachable');
    }),
});

export type HostService = ReturnType<typeof createHostService>;
