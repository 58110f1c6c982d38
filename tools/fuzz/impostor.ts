// Presents certificate chains to the ports of a node, and as a server to a process that dials.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { messageOf } from '#base/errors.ts';
import { encodeOffer, joinFrame } from '#cluster/join/join-messages.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { mentionsContainedError } from '#security/tls/contain-errors.ts';
import { encodePem } from '#security/tls/pem.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { type RawIdentity, RawTls, recordType } from '#test/security/tls/raw-tls.ts';

/** The other ports take it for a frame that is too long, and close. */
const request = Buffer.from('GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n');
const connectionsAtOnce = 4;

interface DialingProcess {
  readonly server: Server;
  readonly child: ChildProcess;
  readonly exited: AbortSignal;
}

export class Impostor {
  /** Chains that it has sent. */
  presented = 0;
  /** Of those, the ones at which OpenSSL did not end the handshake, and which so reached Node. */
  completed = 0;
  readonly #material: PeerMaterial;
  #dialing: Promise<DialingProcess> | undefined;
  readonly #forDialer: RawIdentity[] = [];

  /** @param material what the dialing process presents and trusts */
  constructor(material: PeerMaterial) {
    this.#material = material;
  }

  /** @throws if the port is closed */
  async presentToPort(port: number, identities: IterableIterator<RawIdentity>): Promise<void> {
    const presentAll = async (): Promise<void> => {
      for (const identity of identities) await this.#presentAsClient(port, identity);
    };
    await Promise.all(Array.from({ length: connectionsAtOnce }, presentAll));
  }

  /** @throws if the process exits, or reports an internal error */
  async presentToDialer(identities: Iterable<RawIdentity>): Promise<void> {
    this.#dialing ??= this.#startDialing();
    const { child, exited } = await this.#dialing;
    this.#forDialer.push(...identities);
    while (this.#forDialer.length > 0) {
      if (child.listenerCount('message') === 0) child.send('dial');
      const [reasons] = await once(child, 'message', { signal: exited }).catch(() => {
        throw new Error('the dialing process exited');
      });
      if (mentionsContainedError(String(reasons)))
        throw new Error(`the dialing process: ${reasons}`);
    }
  }

  async close(): Promise<void> {
    const dialing = await this.#dialing;
    dialing?.child.kill('SIGKILL');
    dialing?.server.close();
  }

  async #presentAsClient(port: number, identity: RawIdentity): Promise<void> {
    using client = RawTls.dial(port);
    await once(client.socket, 'connect');
    try {
      await client.handshakeAsClient(identity);
    } catch {
      // Another attack has displaced the connection.
      return;
    }
    this.presented += 1;
    client.send(recordType.data, request);
    const outcome = await client.receive(recordType.data).then(String, messageOf);
    // Alert 0 is an orderly close.
    if (!/^alert [1-9]/.test(outcome)) this.completed += 1;
    if (outcome.startsWith('HTTP/1.1 500')) throw new Error('a certificate caused a 500');
  }

  async #presentAsServer(socket: Socket): Promise<void> {
    using server = new RawTls(socket);
    await once(socket, 'readable');
    const identity = socket.readableLength > 0 ? this.#forDialer.pop() : undefined;
    if (identity === undefined) return;
    this.presented += 1;
    await server.handshakeAsServer(identity);
    this.completed += 1;
    // A joining node looks for its CA among these.
    const offer = identity.chain.map((der) => encodePem('CERTIFICATE', der)).join('');
    server.send(recordType.data, frameOf(joinFrame.offer, encodeOffer(offer)));
  }

  async #startDialing(): Promise<DialingProcess> {
    const server = createServer(
      (socket) => void this.#presentAsServer(socket).catch(() => undefined),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    const env = { ...process.env, MATERIAL: JSON.stringify(this.#material) };
    const child = fork(new URL('dialer-main.ts', import.meta.url), [String(port)], { env });
    const exit = new AbortController();
    child.once('exit', () => exit.abort()).on('error', () => exit.abort());
    return { server, child, exited: exit.signal };
  }
}
