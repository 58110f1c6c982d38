// Loads certificates, keys and CAs from files. A failed reload keeps the last valid set.

import type { Clock } from '#base/io/clock.ts';
import type { FileReader } from '#base/io/file-system.ts';
import type { NodeConfig } from '#config/config.ts';
import { loadHttpsMaterial, loadPeerMaterial, type ReadFile } from '#security/tls/material.ts';
import { type ReloadableMaterial, reloadableMaterial } from '#security/tls/reloadable-material.ts';
import type { HttpsMaterial, PeerMaterial } from '#security/tls/tls-options.ts';
import type { DirectoryIdentity } from './identity-file.ts';
import { readPem, readPrivatePem } from './pem-files.ts';

interface MaterialEffects {
  readonly files: FileReader;
  readonly clock: Clock;
}

/** Keys must be private, certificates may be read by anyone. */
const createFileReader =
  (keyPath: string, { files }: MaterialEffects): ReadFile =>
  (path) =>
    path === keyPath ? readPrivatePem(path, files) : readPem(path, files);

/** Loads the peer port's TLS material. @throws CodedError naming the invalid file */
export const openPeerMaterial = (
  peer: Pick<NodeConfig['peer'], 'certificate' | 'key' | 'ca'>,
  identity: DirectoryIdentity,
  effects: MaterialEffects,
): ReloadableMaterial<PeerMaterial> =>
  reloadableMaterial((inUse?: PeerMaterial) =>
    loadPeerMaterial(
      peer,
      createFileReader(peer.key, effects),
      identity,
      effects.clock.wallMs(),
      inUse,
    ),
  );

/** Loads the API's TLS material. @throws CodedError naming the invalid file */
export const openHttpsMaterial = (
  http: Pick<NodeConfig['http'], 'certificate' | 'key' | 'clientCa'>,
  effects: MaterialEffects,
): ReloadableMaterial<HttpsMaterial> =>
  reloadableMaterial((inUse?: HttpsMaterial) =>
    loadHttpsMaterial(http, createFileReader(http.key, effects), effects.clock.wallMs(), inUse),
  );
