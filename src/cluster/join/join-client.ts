// The client side of joining. The first connection fetches the CA certificate and checks it against
// the token's pin. The second authenticates the server with that CA, and only then sends the
// request.
import { X509Certificate } from 'node:crypto';
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { joinOfferTimeoutMs, joinResponseBytesMax, joinTimeoutMs } from '#cluster/limits.ts';
import { CodedError, isErrorCode } from '#errors.ts';
import { pauseTolerantTimeout } from '#io/timers.ts';
import { certificateBlocksIn, keyPinOf } from '#tls/certificate.ts';
import { priorityName } from '#tls/handshake-queue.ts';
import { identifyJoinServer } from '#tls/peer-identity.ts';
import { dialTls } from '#tls/secure-context.ts';
import { joinDialOptions, joinFetchOptions } from '#tls/tls-options.ts';
import { FrameLink, frameOf } from '#transport/frame-link.ts';
import { parseHostPort, resolveHost } from '#transport/peer-address.ts';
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
    const endpoint = parseHostPort(address);
    const [host] = endpoint === undefined ? [] : await resolveHost(endpoint.host);
    const ca =
      endpoint === undefined || host === undefined
        ? 'host not found'
        : await fetchAuthority(host, endpoint.port, joiningNode.token, address);
    if (typeof ca === 'string') failures.push(`${address}: ${ca}`);
    else if (host !== undefined && endpoint !== undefined) {
      return requestJoin(host, endpoint.port, ca.pem, joiningNode);
    }
  }
  throw new CodedError('unreachable', `cannot reach a join listener at ${failures.join('; ')}`, {
    hint: 'The listener is open only while `stockade admit` or `stockade init --admit` is running. Check that, and the firewall.',
  });
};

const serverNameOf = ({ seed }: JoinToken): string => priorityName(deriveGrantKey(seed).publicKey);

interface FetchedAuthority {
  readonly pem: string;
}

/** Returns the pinned CA certificate, or the reason why there was no response. */
const fetchAuthority = async (
  host: string,
  port: number,
  token: JoinToken,
  address: string,
): Promise<FetchedAuthority | string> => {
  const options = { ...joinFetchOptions(), host, port, servername: serverNameOf(token) };
  const received = await exchange(options, joinOfferTimeoutMs);
  if (received.kind === 'nothing') return received.reason;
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

/** Finds the certificate whose public key matches the pin. */
const authorityWithPin = (pem: string, pin: string): string | undefined =>
  certificateBlocksIn(pem)
    .slice(0, 4)
    .find((block) => {
      try {
        return keyPinOf(new X509Certificate(block)) === pin;
      } catch {
        return false;
      }
    });

const requestJoin = async (
  host: string,
  port: number,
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
  const received = await exchange(options, joinTimeoutMs, (socket) => {
    const server = identifyJoinServer(socket, token.cluster);
    if (server.kind === 'refused') return server.reason;
    serverName = server.name;
    const binding = socket.exportKeyingMaterial(bindingBytes, bindingLabel, Buffer.alloc(0));
    const proof = joinProofDigest(claim, keyPinOfPem(certificate), binding);
    const signature = deriveGrantKey(token.seed).sign(proof);
    socket.write(frameOf(joinFrame.request, encodeRequest({ ...claim, signature })));
    return undefined;
  });
  if (received.kind === 'nothing') throw connectionError(received.reason);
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

type ExchangeResult =
  | { readonly kind: 'frame'; readonly frame: number; readonly payload: Buffer }
  | { readonly kind: 'nothing'; readonly reason: string };

/** Connects and reads one frame. `onConnected` may write a request, or return a reason to abort. */
const exchange = (
  options: ConnectionOptions,
  timeoutMs: number,
  onConnected: (socket: TLSSocket) => string | undefined = () => undefined,
): Promise<ExchangeResult> =>
  new Promise((resolve) => {
    const socket = dialTls(options);
    let reason = 'the connection closed without a response';
    const cancelTimeout = pauseTolerantTimeout(timeoutMs, () => {
      reason = 'timed out';
      socket.destroy();
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      const { authorizationError } = socket;
      reason = authorizationError ? String(authorizationError) : (error.code ?? error.message);
    });
    socket.once('close', () => {
      cancelTimeout();
      resolve({ kind: 'nothing', reason });
    });
    socket.once('secureConnect', () => {
      const refusal = onConnected(socket);
      if (refusal === undefined) return;
      reason = refusal;
      socket.destroy();
    });
    new FrameLink(socket, {
      frameBytesMax: joinResponseBytesMax,
      monotonicMs: () => performance.now(),
      onChunkEnd: () => undefined,
      onBroken: (problem) => {
        reason = problem;
        socket.destroy();
      },
      onFrame: (frame, payload) => {
        resolve({ kind: 'frame', frame, payload: Buffer.from(payload) });
        socket.destroy();
        return false;
      },
    });
  });
