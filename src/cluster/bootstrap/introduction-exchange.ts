// Exchanges introductions over a short-lived, mutually authenticated connection, with one message
// in each direction. This identifies the node at an address and does not change the membership.

import { connect, type TLSSocket } from 'node:tls';
import type { Discovery, Place } from '#cluster/discovery/discovery.ts';
import type { ClusterId } from '#identity/cluster-id.ts';
import type { NodeName } from '#identity/node-name.ts';
import { identifyPeer, type ProvedNode } from '#tls/peer-identity.ts';
import { meetAlpn, meetDialOptions, type PeerMaterial } from '#tls/tls-options.ts';
import { FrameLink, frameOf } from '#transport/frame-link.ts';
import type { MetAt } from './initial-configuration.ts';
import {
  decodeIntroduction,
  encodeIntroduction,
  type Introduction,
  introductionBytesMax,
} from './introduction.ts';

/** Covers connecting, the handshake, the request and the response. */
const meetTimeoutMs = 5000;
const introductionFrame = 1;

/** An incoming connection that negotiated the introduction protocol. */
export type MeetingSocket = TLSSocket;

/** An authenticated node and its introduction. */
export interface Met {
  readonly name: NodeName;
  readonly keyPin: string;
  readonly says: Introduction;
}

export interface MeetContext {
  readonly cluster: ClusterId;
  readonly material: () => PeerMaterial;
}

/** Exchanges introductions with one address. Returns the reason as a string on failure. */
export const meetAt = (
  host: string,
  port: number,
  own: Introduction,
  { cluster, material }: MeetContext,
): Promise<Met | string> =>
  new Promise((resolve) => {
    const socket = connect({ ...meetDialOptions(material()), host, port });
    let why = 'the connection closed without a response';
    const overdue = setTimeout(() => {
      why = 'timed out';
      socket.destroy();
    }, meetTimeoutMs);
    let proved: ProvedNode | undefined;
    socket.on('error', (error: NodeJS.ErrnoException) => {
      const { authorizationError } = socket;
      why = authorizationError
        ? `not a node of this cluster (${String(authorizationError)})`
        : (error.code ?? error.message);
    });
    socket.once('close', () => {
      clearTimeout(overdue);
      resolve(why);
    });
    socket.once('secureConnect', () => {
      const peer = identifyPeer(socket, { cluster, name: undefined, protocol: meetAlpn });
      if (peer.kind === 'refused') {
        why = `not a node of this cluster (${peer.reason})`;
        socket.destroy();
        return;
      }
      proved = peer;
      socket.write(frameOf(introductionFrame, encodeIntroduction(own)));
    });
    hearOne(
      socket,
      (payload) => {
        const says = decodeIntroduction(payload);
        if (proved === undefined) return;
        if (says === undefined) why = 'malformed introduction';
        else resolve({ name: proved.name, keyPin: proved.keyPin, says });
        socket.destroy();
      },
      (what) => {
        why = what;
        socket.destroy();
      },
    );
  });

/** Reads one introduction, sends the response and closes the connection. */
export const answerMeeting = (
  socket: MeetingSocket,
  { name, keyPin }: ProvedNode,
  answer: (met: Met) => Introduction,
): void => {
  const overdue = setTimeout(() => socket.destroy(), meetTimeoutMs);
  socket.on('error', () => undefined);
  socket.once('close', () => clearTimeout(overdue));
  hearOne(
    socket,
    (payload) => {
      const says = decodeIntroduction(payload);
      if (says === undefined) socket.destroy();
      else {
        socket.end(frameOf(introductionFrame, encodeIntroduction(answer({ name, keyPin, says }))));
      }
    },
    () => socket.destroy(),
  );
};

const hearOne = (
  socket: TLSSocket,
  onHeard: (payload: Buffer) => void,
  onBroken: (why: string) => void,
): void => {
  new FrameLink(socket, {
    frameBytesMax: introductionBytesMax,
    monotonicMs: () => performance.now(),
    onChunkEnd: () => undefined,
    onBroken,
    onFrame: (kind, payload) => {
      if (kind === introductionFrame) onHeard(Buffer.from(payload));
      else onBroken('unexpected frame kind');
      return false;
    },
  });
};


export interface Round {
  readonly met: readonly MetAt[];
  /** One message for each failure. */
  readonly unexplained: readonly string[];
}

/** Contacts all discovered addresses in parallel. Never rejects: failures are in the result. */
export const meetAll = async (
  discovery: Discovery,
  own: Introduction,
  context: MeetContext,
): Promise<Round> => {
  let places: readonly Place[];
  try {
    places = await discovery.places();
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    return { met: [], unexplained: [`the addresses cannot be looked up: ${why}`] };
  }
  const found = await Promise.all(places.map((place) => meetAtPlace(place, own, context)));
  return {
    met: found.filter((met) => typeof met !== 'string'),
    unexplained: found.filter((met) => typeof met === 'string'),
  };
};

const meetAtPlace = async (
  { text, addresses }: Place,
  own: Introduction,
  context: MeetContext,
): Promise<MetAt | string> => {
  let why = 'host not found';
  for (const at of addresses) {
    const met = await meetAt(at.host, at.port, own, context);
    if (typeof met !== 'string') return { ...met, address: text, at };
    why = met;
  }
  return `${text}: ${why}`;
};
