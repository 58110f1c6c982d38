// What the node looks up for an API server, which is confined. Its rights would follow a file, not
// its name, but renewal replaces certificates, and a network manager the resolver's configuration.

import type { ConfiguredFiles } from '#base/configured-files/file-group.ts';
import { tryRefresh } from '#base/configured-files/file-group.ts';
import { toCodedError } from '#base/errors.ts';
import { lookUp } from '#base/io/name-lookup.ts';
import type { NodeConfig } from '#config/config.ts';
import { readCertificates, readPem, readPrivatePem } from '#config/data-directory/pem-files.ts';

export type HostFiles = Readonly<Record<'certificates' | 'issuerCa', ConfiguredFiles>>;

/** No method takes a path: the API server gets these files and no others. */
export const createHostService = (
  { http, auth }: NodeConfig,
  { certificates, issuerCa }: HostFiles,
) => ({
  /** The PEM of `http.certificate`, `http.key` and `http.clientCa`, by path. */
  readHttpsFiles: (): Readonly<Record<string, string>> => ({
    [http.certificate]: readPem(http.certificate, certificates),
    [http.key]: readPrivatePem(http.key, certificates),
    ...(http.clientCa === undefined
      ? {}
      : { [http.clientCa]: readPem(http.clientCa, certificates) }),
  }),

  readIssuerCa: async (): Promise<string> => {
    await tryRefresh(issuerCa);
    return auth.issuerCa === undefined ? '' : readCertificates(auth.issuerCa, issuerCa);
  },

  /** The addresses of an OpenID Connect issuer. */
  lookUp: (host: string) =>
    lookUp(host).catch((error: unknown) => {
      throw toCodedError(error, 'unreachable');
    }),
});

export type HostService = ReturnType<typeof createHostService>;
