// An attacker with the key of a read replica. It writes its frames itself, so that none of the
// limits of an honest sender apply.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { systemFiles } from '#base/io/file-system.ts';
import { withTimeout } from '#base/io/timers.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { encodeCall } from '#replication/transport/calls.ts';
import { frameKind } from '#replication/transport/frame-kind.ts';
import { FrameLink, frameOf } from '#replication/transport/frame-link.ts';
import { encodeHello } from '#replication/transport/hello.ts';
import { peerDialOptions } from '#security/tls/tls-options.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { openJoinPort } from '#test/harness/join.ts';
import { helloOf } from '#test/replication/transport/fake-peer.ts';
import type { PeerMessage } from './peer-messages.ts';

const host = '127.0.0.1';
const name = 'stolen';
/** Shorter than the time after which a node closes a silent connection. */
const repliesWaitMs = 4000;
const bytesPerWrite = 2 ** 20;

export class Replica {
  readonly #directory: string;
  readonly #port: number;

  private constructor(directory: string, port: number) {
    this.#directory = directory;
    this.#port = port;
  }

  /** Adds a read replica that never runs. Its calls go to the node with the index `at`. */
  static async join(cluster: Cluster, at: number): Promise<Replica> {
    const admit = await openJoinPort(cluster, at, name);
    const directory = join(cluster.directory, '..', name);
    const { portBase } = cluster;
    const ports = [`--http-port=${portBase + 50}`, `--peer-port=${portBase + 51}`];
    const joining = new RunningCommand(['join', '-', '--no-start', '--data', directory, ...ports], {
      input: `${/STK1-\S+/.exec(admit.stdout)?.[0]}\n`,
    });
    const code = await joining.waitForExit();
    await admit.stop();
    assert.equal(code, 0, joining.stderr);
    const replica = new Replica(directory, portBase + 10 * at + 1);
    // Its hello announces what it understands, without which the node would not use all features.
    const replies = await replica.call({ method: 0, payload: Buffer.alloc(0) }, 1, 60_000);
    assert.equal(replies, 1, 'the node does not talk to the read replica');
    return replica;
  }

  /** Sends a call `count` times on a new connection. Resolves with the number of replies. */
  async call(
    { method, payload }: PeerMessage,
    count: number,
    waitMs = repliesWaitMs,
  ): Promise<number> {
    const read = (file: string) => readFileSync(join(this.#directory, 'certs', file), 'utf8');
    const material = {
      certificate: read('peer.crt'),
      key: read('peer.key'),
      ca: read('peer-ca.crt'),
    };
    const socket = connect({ ...peerDialOptions(material), host, port: this.#port });
    const done = Promise.withResolvers<unknown>();
    socket.on('error', () => socket.destroy()).on('close', done.resolve);
    let replies = 0;
    const link = new FrameLink(socket, {
      frameBytesMax: Infinity,
      onFrame: (kind) => {
        if (kind === frameKind.reply && ++replies === count) done.resolve(undefined);
        return true;
      },
      onChunkEnd: () => undefined,
      onBroken: done.resolve,
      monotonicMs: () => 0,
    });
    const { cluster, store } = readDirectoryIdentity(join(this.#directory, 'data'), systemFiles);
    link.send(frameKind.hello, encodeHello(helloOf(name, { cluster, storeId: store })));
    link.flush();
    const frame = frameOf(frameKind.call, encodeCall(1, method, payload));
    for (let sent = 0; sent < count && !socket.destroyed; sent++) {
      const written = new Promise((resolve) => socket.write(frame, resolve));
      if (socket.writableLength > bytesPerWrite) await Promise.race([written, done.promise]);
    }
    await withTimeout(done.promise, waitMs, undefined);
    socket.destroy();
    return replies;
  }
}
