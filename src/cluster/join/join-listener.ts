// The listener for joining nodes. It has its own port, open only while a grant is pending, so that
// the peer port never accepts self-signed certificates. admission.ts decides who may join.

import type { TLSSocket } from 'node:tls';
import { CodedError } from '#base/errors.ts';
import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { joinRequestBytesMax, joinRequestTimeoutMs, joinTimeoutMs } from '#cluster/limits.ts';
import { FrameLink, frameOf } from '#replication/transport/frame-link.ts';
import { type NodePort, openNodePort } from '#replication/transport/node-port.ts';
import { priorityName } from '#security/tls/handshake-queue.ts';
import { identifyJoiningPeer } from '#security/tls/peer-identity.ts';
import { joinServerOptions, type PeerMaterial } from '#security/tls/tls-options.ts';
import {
  bindingBytes,
  bindingLabel,
  decodeRequest,
  encodeOffer,
  encodeRefusal,
  encodeResponse,
  type JoinRequest,
  type JoinResponse,
  joinFrame,
} from './join-messages.ts';

/** A join request and the properties of its connection. */
export interface JoinAttempt {
  readonly request: JoinRequest;
  /** The pin of the client's key in the handshake. */
  readonly keyPin: string;
  /** Keying material of the connection. */
  readonly binding: Uint8Array;
  /** ip:port */
  readonly from: string;
}

export interface JoinListenerOptions {
  readonly host: string;
  readonly port: number;
  readonly material: () => PeerMaterial;
  /** Public keys of the open join tokens. Their holders get priority during a flood. */
  readonly grantKeys?: () => readonly string[];
  /** Admits the node. A CodedError that it throws is sent to the client. */
  readonly admit: (attempt: JoinAttempt) => Promise<JoinResponse>;
  readonly onRefused: (from: string, reason: string) => void;
}

/** @throws CodedError `address_in_use`, `config_invalid` */
export const openJoinListener = (options: JoinListenerOptions): Promise<NodePort> =>
  openNodePort({
    host: options.host,
    port: options.port,
    setting: 'join.listen',
    material: options.material,
    tlsOptionsOf: joinServerOptions,
    priorityNames: () => options.grantKeys?.().map(priorityName) ?? [],
    onRefused: options.onRefused,
    onSecure: (socket, { from }) => serve(socket, from, options),
  });

const serve = (socket: TLSSocket, from: string, options: JoinListenerOptions): void => {
  const timer = setTimeout(() => socket.destroy(), joinTimeoutMs);
  socket.once('close', () => clearTimeout(timer));
  const joiningPeer = identifyJoiningPeer(socket);
  if (joiningPeer.kind === 'refused') {
    options.onRefused(from, joiningPeer.reason);
    socket.destroy();
  } else if (joiningPeer.kind === 'anonymous') {
    socket.end(frameOf(joinFrame.offer, encodeOffer(options.material().ca)));
  } else {
    serveJoiningPeer(socket, joiningPeer.keyPin, from, options);
  }
};

const serveJoiningPeer = (
  socket: TLSSocket,
  keyPin: string,
  from: string,
  options: JoinListenerOptions,
): void => {
  const refuse = (reason: string): void => {
    options.onRefused(from, reason);
    socket.destroy();
  };
  const cancelTimeout = pauseTolerantTimeout(joinRequestTimeoutMs, () =>
    refuse('timed out waiting for the request'),
  );
  socket.once('close', cancelTimeout);
  const binding = socket.exportKeyingMaterial(bindingBytes, bindingLabel, Buffer.alloc(0));
  new FrameLink(socket, {
    frameBytesMax: joinRequestBytesMax,
    monotonicMs: () => performance.now(),
    onChunkEnd: () => undefined,
    onBroken: refuse,
    onFrame: (kind, payload) => {
      cancelTimeout();
      const request = decodeRequest(payload);
      if (kind !== joinFrame.request || request.kind === 'broken') {
        refuse(request.kind === 'broken' ? request.reason : `frame kind ${kind}`);
        return false;
      }
      respond(socket, { request: request.value, keyPin, binding, from }, options);
      // One request per connection. Further data is ignored.
      return false;
    },
  });
};

const respond = (
  socket: TLSSocket,
  attempt: JoinAttempt,
  { admit, onRefused }: JoinListenerOptions,
): void => {
  admit(attempt).then(
    (response) => socket.end(frameOf(joinFrame.response, encodeResponse(response))),
    (error: unknown) => {
      const codedError = error instanceof CodedError ? error : undefined;
      const message = codedError?.message ?? 'internal error; see the log of the admitting node';
      onRefused(attempt.from, error instanceof Error ? error.message : message);
      const refusal = {
        code: codedError?.code ?? 'internal',
        message,
        hint: codedError?.details.hint ?? '',
      };
      socket.end(frameOf(joinFrame.refusal, encodeRefusal(refusal)));
    },
  );
};
