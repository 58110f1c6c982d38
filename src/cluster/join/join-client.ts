// The client side of joining. The first connection fetches the CA certificate and checks it against
// the token's pin. The second authenticates the server with that CA, and only then sends the
// request.
import { X509Certificate } from 'node:crypto';
import { CodedError, isErrorCode } from '#base/errors.ts';
import type { HostPort } from '#base/io/host-port.ts';
import { sqliteVersions } from '#base/sqlite-versions.ts';
import { joinOfferTimeoutMs, joinResponseBytesMax, joinTimeoutMs } from '#cluster/limits.ts';
import { exchangeFrames } from '#replication/transport/frame-exchange.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { resolveEachFamily } from '#replication/transport/peer-address.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { priorityName } from '#security/tls/handshake-queue.ts';
import { identifyJoinServer } from '#security/tls/peer-identity.ts';
import { type PemBlock, pemBlocksIn } from '#security/tls/pem.ts';
import { joinDialOptions, joinFetchOptions } from '#security/tls/tls-options.ts';
import { isPinnedAuthority } from '#security/tls/unverified-certificate.ts';
import { deriveGrantKey } from './grant-key.ts';
import {
  bindingBytes,
  bindingLabel,
  decodeOffer,
  decodeRefusal,
  decodeResponse,
  encodeRequest,
  type JoinClaim,
  type JoinResponse,
  joinFrame,
  joinProofDigest,
} from './join-messages.ts';
import type { JoinToken } from './token.ts';

const limits = { frameBytesMax: joinResponseBytesMax, timeoutMs: joinTimeoutMs };

export interface JoiningNode {
  readonly token: JoinToken;
  readonly claim: JoinClaim;
  /** A self-signed certificate and its key, as PEM. */
  readonly certificate: string;
  readonly key: string;
}

/** The response and the node that sent it. */
export interface JoinResult {
  readonly joinResponse: JoinResponse;
  /** The pinned authority, PEM. */
  readonly ca: string;
  readonly by: string;
}

/**
 * Joins through the first address in the token that responds.
 * @throws CodedError `unreachable`, `certificate_invalid` for another cluster or a man in the
 *   middle, or the server's error
 */
export const joinCluster = async (joiningNode: JoiningNode): Promise<JoinResult> => {
  const failures: string[] = [];
  for (const address of joiningNode.token.addresses) {
    const endpoints = await resolveEachFamily(address);
    if (endpoints.length === 0) failures.push(`${address}: host not found`);
    for (const endpoint of endpoints) {
      const ca = await fetchAuthority(endpoint, joiningNode.token, address);
      if (typeof ca === 'object') return requestJoin(endpoint, ca.pem, joiningNode);
      failures.push(`${address}: ${ca}`);
    }
  }
  throw new CodedError('unreachable', `cannot reach a join listener at ${failures.join('; ')}`, {
    hint: 'The listener is open only while `stockade admit` or `stockade init --admit` is running. Check that, and the firewall.',
  });
};

const serverNameOf = ({ seed }: Pick<JoinToken, 'seed'>): string =>
  priorityName(deriveGrantKey(seed).publicKey);

interface FetchedAuthority {
  readonly pem: string;
}

/**
 * Returns the pinned CA certificate, or the reason why there was no response.
 * @throws CodedError `certificate_invalid` if the server offers another CA
 */
export const fetchAuthority = async (
  { host, port }: HostPort,
  token: Pick<JoinToken, 'caPin' | 'seed'>,
  address: string,
): Promise<FetchedAuthority | string> => {
  const options = { ...joinFetchOptions(), host, port, servername: serverNameOf(token) };
  const received = await exchangeFrames(options, { ...limits, timeoutMs: joinOfferTimeoutMs });
  if (received.kind !== 'frame') return received.reason;
  const offer = received.frame === joinFrame.offer ? decodeOffer(received.payload) : undefined;
  const pinned = offer?.kind === 'ok' ? authorityWithPin(offer.value, token.caPin) : undefined;
  if (pinned !== undefined) return { pem: pinned };
  throw new CodedError(
    'certificate_invalid',
    `the node at ${address} belongs to another cluster: its CA does not match the token`,
    {
      hint: 'Nothing was sent. Use a token for that cluster, or check which server has this address.',
    },
  );
};

/** Finds the CA with this pin in the offer of a server that is not authenticated yet. */
const authorityWithPin = (pem: string, pin: string): string | undefined => {
  const isPinned = ({ label, bytes }: PemBlock) =>
    label === 'CERTIFICATE' && isPinnedAuthority(bytes, pin);
  return pemBlocksIn(pem).find(isPinned)?.pem.trimEnd();
};

const requestJoin = async (
  { host, port }: HostPort,
  ca: string,
  { token, claim, certificate, key }: JoiningNode,
): Promise<JoinResult> => {
  let serverName = '';
  const options = {
    ...joinDialOptions({ certificate, key, ca }),
    host,
    port,
    servername: serverNameOf(token),
  };
  const received = await exchangeFrames(options, limits, (socket) => {
    const server = identifyJoinServer(socket, token.cluster);
    if (server.kind === 'refused') return server.reason;
    serverName = server.name;
    const binding = socket.exportKeyingMaterial(bindingBytes, bindingLabel, Buffer.alloc(0));
    const proof = joinProofDigest(claim, keyPinOfPem(certificate), binding);
    const signature = deriveGrantKey(token.seed).sign(proof);
    const request = { ...claim, signature, sqliteVersions: sqliteVersions.join() };
    socket.write(frameOf(joinFrame.request, encodeRequest(request)));
    return undefined;
  });
  if (received.kind !== 'frame') throw connectionError(received.reason);
  if (received.frame === joinFrame.refusal) throw refusalError(received.payload);
  const joinResponse =
    received.frame === joinFrame.response ? decodeResponse(received.payload) : undefined;
  if (joinResponse?.kind !== 'ok') throw connectionError('malformed response');
  return { joinResponse: joinResponse.value, ca, by: serverName };
};

const keyPinOfPem = (certificate: string): string => keyPinOf(new X509Certificate(certificate));

const connectionError = (reason: string): CodedError => {
  const isClockError = /NOT_YET_VALID|HAS_EXPIRED/.test(reason);
  return isClockError
    ? new CodedError(
        'certificate_invalid',
        `the node's certificate is expired or not yet valid by the clock of this machine (${new Date().toISOString()})`,
        { hint: 'Correct the clocks of both machines (for example with NTP), then try again.' },
      )
    : new CodedError('unreachable', `the join request did not complete: ${reason}`, {
        hint: 'Run the same command again. It is safe to repeat.',
      });
};

const refusalError = (payload: Buffer): CodedError => {
  const refusal = decodeRefusal(payload);
  if (refusal.kind === 'broken') return connectionError(refusal.reason);
  const { code, message, hint } = refusal.value;
  return new CodedError(isErrorCode(code) ? code : 'internal', message, {
    ...(hint === '' ? {} : { hint }),
  });
};
