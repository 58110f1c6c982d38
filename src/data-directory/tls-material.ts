// Loads certificates, keys and CAs from files. A failed reload keeps the last valid set.

import type { NodeConfig } from '#config/config.ts';
import type { NodeEffects } from '#io/effects.ts';
import { loadHttpsMaterial, loadPeerMaterial, type ReadFile } from '#tls/material.ts';
import { type ReloadableMaterial, reloadableMaterial } from '#tls/reloadable-material.ts';
import type { HttpsMaterial, PeerMaterial } from '#tls/tls-options.ts';
import type { DirectoryIdentity } from './identity-file.ts';
import { readPrivateText, readPublicText } from './node-files.ts';

/** Keys must be private, certificates may be read by anyone. */
const createFileReader =
  (keyPath: string, { files }: NodeEffects): ReadFile =>
  (path) =>
    path === keyPath ? readPrivateText(path, files) : readPublicText(path, files);

/** Loads the peer port's TLS material. @throws CodedError naming the invalid file */
export const openPeerMaterial = (
  peer: Pick<NodeConfig['peer'], 'certificate' | 'key' | 'ca'>,
  identity: DirectoryIdentity,
  effects: NodeEffects,
): ReloadableMaterial<PeerMaterial> =>
  reloadableMaterial(() =>
    loadPeerMaterial(peer, createFileReader(peer.key, effects), identity, effects.clock.wallMs()),
  );

/** Loads the API's TLS material. @throws CodedError naming the invalid file */
export const openHttpsMaterial = (
  http: Pick<NodeConfig['http'], 'certificate' | 'key' | 'clientCa'>,
  effects: NodeEffects,
): ReloadableMaterial<HttpsMaterial> =>
  reloadableMaterial(() =>
    loadHttpsMaterial(http, createFileReader(http.key, effects), effects.clock.wallMs()),
  );
