// A scripted peer that sends arbitrary frames over real TLS.
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import { frameKind } from '#replication/transport/frame-kind.ts';
import { FrameLink, frameOf } from '#replication/transport/frame-link.ts';
import { decodeRefusal, encodeHello, type Hello } from '#replication/transport/hello.ts';
import { type PeerMaterial, peerDialOptions } from '#security/tls/tls-options.ts';
import { cluster, materialOf, storeIdOf, type TestNode, until } from './nodes.ts';

export interface ReceivedFrame {
  readonly kind: number;
  readonly payload: Buffer;
}

export interface FakePeer {
  readonly socket: TLSSocket;
  readonly frames: ReceivedFrame[];
  closed: boolean;
  /** Sends raw bytes. */
  write(bytes: Buffer): void;
  sendFrame(kind: number, payload: Uint8Array): void;
  sendHello(changes?: Partial<Hello>): void;
  /** Waits for a frame of this kind. */
  frame(kind: number): Promise<ReceivedFrame>;
  /** Waits for the close and returns the refusal reason, if any. */
  reason(): Promise<string | undefined>;
}

export const helloOf = (name: string, changes: Partial<Hello> = {}): Hello => ({
  version: 2,
  cluster,
  name: nodeNameFrom(name),
  storeId: storeIdOf(name),
  boot: 'ab'.repeat(16),
  connection: 'bulk',
  engine: 'test',
  address: '',
  ...changes,
});

export const fakePeerOn = (socket: TLSSocket, name: string): FakePeer => {
  const frames: ReceivedFrame[] = [];
  new FrameLink(socket, {
    frameBytesMax: 64 * 1024 * 1024,
    onFrame: (kind, payload) => frames.push({ kind, payload }) > 0,
    onChunkEnd: () => undefined,
    onBroken: (reason) => frames.push({ kind: 255, payload: Buffer.from(reason) }),
    monotonicMs: () => 0,
  });
  const peer: FakePeer = {
    socket,
    frames,
    closed: false,
    write: (bytes) => void socket.write(bytes),
    sendFrame: (kind, payload) => void socket.write(frameOf(kind, payload)),
    sendHello: (changes) => peer.sendFrame(frameKind.hello, encodeHello(helloOf(name, changes))),
    frame: async (kind) => {
      const found = () => frames.find((frame) => frame.kind === kind);
      await until(`frame kind ${kind}`, () => found() !== undefined);
      return found() ?? { kind, payload: Buffer.alloc(0) };
    },
    reason: async () => {
      await until('the close', () => peer.closed);
      const refusal = frames.find((frame) => frame.kind === frameKind.refusal);
      const decoded = refusal && decodeRefusal(refusal.payload);
      return decoded?.kind === 'ok' ? decoded.value.reason : undefined;
    },
  };
  // In TLS 1.3 a client learns of its rejection after its side of the handshake. Node reports the
  // alert but, with pending writes, never emits 'close'. The client must destroy the socket, as
  // PeerConnection does.
  socket.on('error', () => socket.destroy());
  socket.on('close', () => {
    peer.closed = true;
  });
  return peer;
};

/** A TLS connection to a node's peer port as `name`; resolves when it is open or was closed. */
export const dialAs = async (
  name: string,
  node: TestNode,
  changes: ConnectionOptions = {},
  material: PeerMaterial = materialOf(name),
): Promise<FakePeer> => {
  const socket = connect({
    ...peerDialOptions(material),
    host: '127.0.0.1',
    port: node.transport.port,
    ...changes,
  });
  const peer = fakePeerOn(socket, name);
  let open = false;
  socket.once('secureConnect', () => {
    open = true;
  });
  await until('a handshake or its refusal', () => open || peer.closed);
  return peer;
};

/** Connects and completes the hello exchange. */
export const connectAs = async (
  name: string,
  node: TestNode,
  changes: Partial<Hello> = {},
): Promise<FakePeer> => {
  const peer = await dialAs(name, node);
  peer.sendHello(changes);
  await peer.frame(frameKind.hello);
  return peer;
};
