// The two certificate requests of a joining node: for its peer port and for its API.
import { createRequest } from '#certs-tool/pki/csr.ts';
import type { ClusterId } from '#identity/cluster-id.ts';
import type { NodeName } from '#identity/node-name.ts';
import type { JoiningDirectory } from './joining-directory.ts';
import type { Places } from './places.ts';

/** Who a joining node will be. */
export interface JoiningNodeName {
  readonly name: NodeName;
  readonly cluster: ClusterId;
}

/** PKCS#10, PEM. */
export const joiningNodeRequests = (
  { name, cluster }: JoiningNodeName,
  { host, peerHosts, httpsHosts }: Places,
  { peerKey, httpsKey }: Pick<JoiningDirectory, 'peerKey' | 'httpsKey'>,
): { readonly peerRequest: string; readonly httpsRequest: string } => ({
  peerRequest: createRequest({
    cluster,
    holder: { kind: 'node', name },
    hosts: peerHosts,
    key: peerKey,
  }).request,
  httpsRequest: createRequest({
    cluster,
    holder: { kind: 'https', name: host },
    hosts: httpsHosts,
    key: httpsKey,
  }).request,
});
