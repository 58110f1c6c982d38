// What the node looks up for an API server, which is confined. Its rights would follow a file, not
// its name, but renewal replaces certificates, and a network manager the resolver's configuration.

import type { NodeConfig } from '#config/config.ts';
import type { ConfiguredFiles } from '#configured-files/file-group.ts';
import { tryRefresh } from '#configured-files/file-group.ts';
import { readPrivateText, readPublicText } from '#data-directory/node-files.ts';
import { toCodedError } from '#errors.ts';
import { lookUp } from '#io/name-lookup.ts';

export type HostFiles = Readonly<Record<'certificates' | 'issuerCa', ConfiguredFiles>>;

/** No method takes a path: the API server gets these files and no others. */
export const createHostService = (
  { http, auth }: NodeConfig,
  { certificates, issuerCa }: HostFiles,
) => ({
  /** The texts of `http.certificate`, `http.key` and `http.clientCa`, by path. */
  readHttpsFiles: (): Readonly<Record<string, string>> => ({
    [http.certificate]: readPublicText(http.certificate, certificates),
    [http.key]: readPrivateText(http.key, certificates),
    ...(http.clientCa === undefined
      ? {}
      : { [http.clientCa]: readPublicText(http.clientCa, certificates) }),
  }),

  readIssuerCa: async (): Promise<string> => {
    await tryRefresh(issuerCa);
    return auth.issuerCa === undefined ? '' : readPublicText(auth.issuerCa, issuerCa);
  },

  /** The addresses of an OpenID Connect issuer. */
  lookUp: (host: string) =>
    lookUp(host).catch((error: unknown) => {
      throw toCodedError(error, 'unreachable');
    }),
});

export type HostService = ReturnType<typeof createHostService>;
