// Exchanges introductions over a short-lived, mutually authenticated connection, with one message
// in each direction. This identifies the node at an address and does not change the membership.

import type { TLSSocket } from 'node:tls';
import { messageOf } from '#base/errors.ts';
import type { ClusterId, NodeName } from '#base/identity/names.ts';
import type { HostPort } from '#base/io/host-port.ts';
import type { Discovery, Target } from '#cluster/discovery/discovery.ts';
import {
  type ExchangeResult,
  exchangeFrames,
  readFrame,
} from '#replication/transport/frame-exchange.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { type AuthenticatedNode, identifyPeer } from '#security/tls/peer-identity.ts';
import {
  introductionAlpn,
  introductionDialOptions,
  type PeerMaterial,
} from '#security/tls/tls-options.ts';
import {
  decodeIntroduction,
  encodeIntroduction,
  type Introduction,
  introductionBytesMax,
} from './introduction.ts';

/** Covers connecting, the handshake, the request and the response. */
const exchangeTimeoutMs = 5000;
const limits = { frameBytesMax: introductionBytesMax, timeoutMs: exchangeTimeoutMs };
const introductionFrame = 1;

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

/** Exchanges introductions with one address. Returns the reason as a string on failure. */
export type Exchange = (address: HostPort, own: Introduction) => Promise<Contact | string>;

interface ExchangeContext {
  readonly cluster: ClusterId;
  readonly material: () => PeerMaterial;
}

export const exchangeOverTls =
  (context: ExchangeContext): Exchange =>
  (address, own) =>
    exchangeIntroductions(address, own, context);

const exchangeIntroductions = async (
  { host, port }: HostPort,
  ownIntroduction: Introduction,
  { cluster, material }: ExchangeContext,
): Promise<Contact | string> => {
  const options = { ...introductionDialOptions(material()), host, port };
  let node: AuthenticatedNode | undefined;
  const received = await exchangeFrames(options, limits, (socket) => {
    const peer = identifyPeer(socket, { cluster, name: undefined, protocol: introductionAlpn });
    if (peer.kind === 'refused') return peer.reason;
    node = peer;
    socket.write(frameOf(introductionFrame, encodeIntroduction(ownIntroduction)));
    return undefined;
  });
  if (received.kind === 'untrusted') return `not a node of this cluster (${received.reason})`;
  if (received.kind === 'nothing') return received.reason;
  return (node && contactOf(node, received)) ?? 'malformed introduction';
};

/** Reads one introduction, sends the response and closes the connection. */
export const respondToIntroduction = (
  socket: TLSSocket,
  node: AuthenticatedNode,
  respond: (contact: Contact) => Introduction,
): void => {
  const timer = setTimeout(() => socket.destroy(), exchangeTimeoutMs);
  socket.once('close', () => clearTimeout(timer));
  void readFrame(socket, limits).then((received) => {
    const contact = contactOf(node, received);
    if (contact === undefined) socket.destroy();
    else socket.end(frameOf(introductionFrame, encodeIntroduction(respond(contact))));
  });
};

const contactOf = (node: AuthenticatedNode, received: ExchangeResult): Contact | undefined => {
  if (received.kind !== 'frame' || received.frame !== introductionFrame) return undefined;
  const introduction = decodeIntroduction(received.payload);
  return introduction && { name: node.name, keyPin: node.keyPin, introduction };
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
  exchange: Exchange,
): Promise<IntroductionRound> => {
  let targets: readonly Target[];
  try {
    targets = await discovery.targets();
  } catch (error) {
    const reason = messageOf(error);
    return { contacts: [], failures: [`the addresses cannot be looked up: ${reason}`] };
  }
  const results = await Promise.all(
    targets.map((target) => contactTarget(target, ownIntroduction, exchange)),
  );
  return {
    contacts: results.filter((contact) => typeof contact !== 'string'),
    failures: results.filter((contact) => typeof contact === 'string'),
  };
};

const contactTarget = async (
  { text, addresses }: Target,
  ownIntroduction: Introduction,
  exchange: Exchange,
): Promise<LocatedContact | string> => {
  let reason = 'host not found';
  for (const resolvedAddress of addresses) {
    const contact = await exchange(resolvedAddress, ownIntroduction);
    if (typeof contact !== 'string') return { ...contact, address: text, resolvedAddress };
    reason = contact;
  }
  return `${text}: ${reason}`;
};
