// A client of the join protocol that sends arbitrary requests, like an attacker with a token.

import { X509Certificate } from 'node:crypto';
import { connect, type TLSSocket } from 'node:tls';
import { parseHostPort } from '#base/io/host-port.ts';
import { createCsr } from '#certs-tool/pki/csr.ts';
import { deriveGrantKey } from '#cluster/join/grant-key.ts';
import {
  bindingBytes,
  bindingLabel,
  decodeRefusal,
  encodeRequest,
  type JoinClaim,
  type JoinRequest,
  joinFrame,
  joinProofDigest,
} from '#cluster/join/join-messages.ts';
import type { JoinToken } from '#cluster/join/token.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { selfSignedCertificate } from '#security/tls/self-signed-certificate.ts';
import { joinDialOptions } from '#security/tls/tls-options.ts';

/** The attacker's key and self-signed certificate. */
export interface HostileKey {
  readonly key: string;
  readonly certificate: string;
  readonly keyPin: string;
}

export const createHostileKey = ({ cluster, name }: JoinToken): HostileKey => {
  const key = newPrivateKey();
  const identity = { kind: 'node', cluster, name } as const;
  const certificate = selfSignedCertificate({
    identity,
    commonName: name,
    key,
    nowMs: Date.now(),
  });
  return { key, certificate, keyPin: keyPinOf(new X509Certificate(certificate)) };
};

/** The claim that a legitimate node with this key would send. */
export const createClaim = (token: JoinToken, key: string, peerAddress: string): JoinClaim => {
  const { cluster, name } = token;
  const hosts = ['127.0.0.1'];
  return {
    cluster,
    name,
    storeId: 'f'.repeat(32),
    peerAddress,
    apiUrl: 'https://127.0.0.1:4001',
    peerRequest: createCsr({ kind: 'node', name }, cluster, hosts, key),
    httpsRequest: createCsr({ kind: 'https', name: '127.0.0.1' }, cluster, hosts, newPrivateKey()),
    probe: Buffer.alloc(16, 5),
  };
};

/** An open connection to a join listener. */
export interface HostileConnection {
  readonly binding: Buffer;
  /** Sends a request and returns the error message, or `admitted` on success. */
  send(request: JoinRequest): Promise<string>;
}

/** Connects as a joining node with this key. */
export const openHostileConnection = (
  token: JoinToken,
  { key, certificate }: HostileKey,
  ca: string,
): Promise<HostileConnection> =>
  new Promise((resolve, reject) => {
    const address = parseHostPort(token.addresses[0] ?? '');
    const socket = connect({ ...joinDialOptions({ key, certificate, ca }), ...address });
    socket.once('error', reject);
    socket.once('secureConnect', () => {
      resolve({
        binding: socket.exportKeyingMaterial(bindingBytes, bindingLabel, Buffer.alloc(0)),
        send: (request) => exchange(socket, request),
      });
    });
  });

const exchange = (socket: TLSSocket, request: JoinRequest): Promise<string> =>
  new Promise((resolve) => {
    const chunks: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.once('close', () => {
      const bytes = Buffer.concat(chunks);
      const refusal = bytes[4] === joinFrame.refusal ? decodeRefusal(bytes.subarray(5)) : undefined;
      resolve(
        bytes[4] === joinFrame.response
          ? 'admitted'
          : refusal?.kind === 'ok'
            ? refusal.value.message
            : 'closed without a response',
      );
    });
    socket.write(frameOf(joinFrame.request, encodeRequest(request)));
  });

/** Signs a claim for one connection with the token's key. */
export const signClaim = (
  token: JoinToken,
  claim: JoinClaim,
  keyPin: string,
  binding: Uint8Array,
): JoinRequest => ({
  ...claim,
  signature: deriveGrantKey(token.seed).sign(joinProofDigest(claim, keyPin, binding)),
});
