// The peer port. It accepts only TLS 1.3 with a node certificate from the peer CA, and limits the
// resources that unauthenticated clients can use.
import type { TLSSocket } from 'node:tls';
import type { ClusterId } from '#base/identity/names.ts';
import { type OnRefused, priorityName } from '#security/tls/handshake-queue.ts';
import { type AuthenticatedNode, identifyPeer } from '#security/tls/peer-identity.ts';
import {
  introductionAlpn,
  type PeerMaterial,
  peerAlpn,
  peerServerOptions,
} from '#security/tls/tls-options.ts';
import { type NodePort, openNodePort } from './node-port.ts';

export interface PeerListenerOptions {
  readonly host: string;
  readonly port: number;
  readonly cluster: ClusterId;
  readonly material: () => PeerMaterial;
  /** Call `markAsMember` once the peer is known to be a member. Until then it may be evicted. */
  readonly onAuthenticated: (
    socket: TLSSocket,
    authenticated: AuthenticatedNode,
    markAsMember: () => void,
  ) => void;
  /** Receives a connection for an introduction. It remains subject to eviction. */
  readonly onIntroduction: (socket: TLSSocket, authenticated: AuthenticatedNode) => void;
  readonly onRefused: OnRefused;
  /** This node's store id. Members know it from the cluster record, and get priority with it. */
  readonly storeId: string;
}

/** Opens the port. @throws CodedError `address_in_use`, `config_invalid`, `certificate_invalid` */
export const openPeerListener = (options: PeerListenerOptions): Promise<NodePort> => {
  const { host, port, cluster, material, onRefused } = options;
  const priorityNames = [priorityName(options.storeId)];
  return openNodePort({
    host,
    port,
    setting: 'peer.listen',
    material,
    tlsOptionsOf: peerServerOptions,
    priorityNames: () => priorityNames,
    onRefused,
    onSecure: (socket, { from, ca, release }) => {
      const isIntroduction = socket.alpnProtocol === introductionAlpn;
      const protocol = isIntroduction ? introductionAlpn : peerAlpn;
      const authenticated = identifyPeer(socket, { cluster, name: undefined, protocol });
      if (authenticated.kind === 'refused') {
        onRefused(from, authenticated.reason, 'certificate');
        socket.destroy();
        return;
      }
      const verified = { ...authenticated, verifiedBy: ca };
      if (isIntroduction) options.onIntroduction(socket, verified);
      else options.onAuthenticated(socket, verified, release);
    },
  });
};
