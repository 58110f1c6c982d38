// Exchanges introductions over a short-lived, mutually authenticated connection, with one message
// in each direction. This identifies the node at an address and does not change the membership.

import type { TLSSocket } from 'node:tls';
import type { Discovery, Target } from '#cluster/discovery/discovery.ts';
import { messageOf } from '#errors.ts';
import type { ClusterId, NodeName } from '#identity/names.ts';
import { type AuthenticatedNode, identifyPeer } from '#tls/peer-identity.ts';
import { describeExcess, dialTls } from '#tls/secure-context.ts';
import { introductionAlpn, introductionDialOptions, type PeerMaterial } from '#tls/tls-options.ts';
import { FrameLink, frameOf } from '#transport/frame-link.ts';
import type { HostPort } from '#transport/peer-address.ts';
import {
  decodeIntroduction,
  encodeIntroduction,
  type Introduction,
  introductionBytesMax,
} from './introduction.ts';

/** Covers connecting, the handshake, the request and the response. */
const exchangeTimeoutMs = 5000;
const introductionFrame = 1;

/** An incoming connection that negotiated the introduction protocol. */
export type IntroductionSocket = TLSSocket;

/** An authenticated node and its introduction. */
export interface Contact {
  readonly name: NodeName;
  readonly keyPin: string;
  readonly introduction: Introduction;
}

/** A node at an address. */
export interface LocatedContact extends Contact {
  /** The address as configured or discovered, for messages. */
  readonly address: string;
  /** The resolved address that responded. */
  readonly resolvedAddress: HostPort;
}

export interface ExchangeContext {
  readonly cluster: ClusterId;
  readonly material: () => PeerMaterial;
}

/** Exchanges introductions with one address. Returns the reason as a string on failure. */
export const exchangeIntroductions = (
  host: string,
  port: number,
  ownIntroduction: Introduction,
  { cluster, material }: ExchangeContext,
): Promise<Contact | string> =>
  new Promise((resolve) => {
    const socket = dialTls({ ...introductionDialOptions(material()), host, port });
    let reason = 'the connection closed without a response';
    const timer = setTimeout(() => {
      reason = 'timed out';
      socket.destroy();
    }, exchangeTimeoutMs);
    let authenticated: AuthenticatedNode | undefined;
    socket.on('error', (error: NodeJS.ErrnoException) => {
      const { authorizationError } = socket;
      reason = authorizationError
        ? `not a node of this cluster (${String(authorizationError)})`
        : (describeExcess(error) ?? error.code ?? error.message);
    });
    socket.once('close', () => {
      clearTimeout(timer);
      resolve(reason);
    });
    socket.once('secureConnect', () => {
      const peer = identifyPeer(socket, { cluster, name: undefined, protocol: introductionAlpn });
      if (peer.kind === 'refused') {
        reason = `not a node of this cluster (${peer.reason})`;
        socket.destroy();
        return;
      }
      authenticated = peer;
      socket.write(frameOf(introductionFrame, encodeIntroduction(ownIntroduction)));
    });
    readOneFrame(
      socket,
      (payload) => {
        const introduction = decodeIntroduction(payload);
        if (authenticated === undefined) return;
        if (introduction === undefined) reason = 'malformed introduction';
        else resolve({ name: authenticated.name, keyPin: authenticated.keyPin, introduction });
        socket.destroy();
      },
      (problem) => {
        reason = problem;
        socket.destroy();
      },
    );
  });

/** Reads one introduction, sends the response and closes the connection. */
export const respondToIntroduction = (
  socket: IntroductionSocket,
  { name, keyPin }: AuthenticatedNode,
  respond: (contact: Contact) => Introduction,
): void => {
  const timer = setTimeout(() => socket.destroy(), exchangeTimeoutMs);
  socket.on('error', () => undefined);
  socket.once('close', () => clearTimeout(timer));
  readOneFrame(
    socket,
    (payload) => {
      const introduction = decodeIntroduction(payload);
      if (introduction === undefined) socket.destroy();
      else {
        socket.end(
          frameOf(introductionFrame, encodeIntroduction(respond({ name, keyPin, introduction }))),
        );
      }
    },
    () => socket.destroy(),
  );
};

const readOneFrame = (
  socket: TLSSocket,
  onPayload: (payload: Buffer) => void,
  onBroken: (reason: string) => void,
): void => {
  new FrameLink(socket, {
    frameBytesMax: introductionBytesMax,
    monotonicMs: () => performance.now(),
    onChunkEnd: () => undefined,
    onBroken,
    onFrame: (kind, payload) => {
      if (kind === introductionFrame) onPayload(Buffer.from(payload));
      else onBroken('unexpected frame kind');
      return false;
    },
  });
};

export interface IntroductionRound {
  readonly contacts: readonly LocatedContact[];
  /** One message for each failure. */
  readonly failures: readonly string[];
}

/** Contacts all discovered addresses in parallel. Never rejects: failures are in the result. */
export const contactAll = async (
  discovery: Discovery,
  ownIntroduction: Introduction,
  context: ExchangeContext,
): Promise<IntroductionRound> => {
  let targets: readonly Target[];
  try {
    targets = await discovery.targets();
  } catch (error) {
    const reason = messageOf(error);
    return { contacts: [], failures: [`the addresses cannot be looked up: ${reason}`] };
  }
  const results = await Promise.all(
    targets.map((target) => contactTarget(target, ownIntroduction, context)),
  );
  return {
    contacts: results.filter((contact) => typeof contact !== 'string'),
    failures: results.filter((contact) => typeof contact === 'string'),
  };
};

const contactTarget = async (
  { text, addresses }: Target,
  ownIntroduction: Introduction,
  context: ExchangeContext,
): Promise<LocatedContact | string> => {
  let reason = 'host not found';
  for (const resolvedAddress of addresses) {
    const contact = await exchangeIntroductions(
      resolvedAddress.host,
      resolvedAddress.port,
      ownIntroduction,
      context,
    );
    if (typeof contact !== 'string') return { ...contact, address: text, resolvedAddress };
    reason = contact;
  }
  return `${text}: ${reason}`;
};
