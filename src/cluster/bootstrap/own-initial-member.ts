// This node as it wants to be recorded by its cluster.
import { X509Certificate } from 'node:crypto';
import { addressText, type NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import { keyPinOf } from '#tls/certificate.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import type { InitialMember } from './introduction.ts';

/** Name and disk of its directory, key of its certificate, addresses of its configuration. */
export const ownInitialMember = (
  { peer, http }: NodeConfig,
  { name, store }: DirectoryIdentity,
  { certificate }: PeerMaterial,
): InitialMember => ({
  name,
  storeId: store,
  keyPin: keyPinOf(new X509Certificate(certificate)),
  peerAddress: addressText(peer.advertise),
  apiUrl: `https://${addressText(http.advertise)}`,
});
