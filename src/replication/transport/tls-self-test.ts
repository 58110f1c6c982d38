// The startup self-test of the peer port. The node connects to itself in several unauthorized ways
// and must be rejected each time. It does not start if a probe is accepted or the port is
// unreachable.

import { connect as connectPlain, type Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { type ClusterId, type NodeName, storeIdFrom } from '#base/identity/names.ts';
import { withTimeout } from '#base/io/timers.ts';
import { priorityName } from '#security/tls/handshake-queue.ts';
import { dialTls, type HandshakeFailureCode } from '#security/tls/secure-context.ts';
import { foreignCertificate } from '#security/tls/self-signed-certificate.ts';
import { type PeerMaterial, peerDialOptions } from '#security/tls/tls-options.ts';
import { frameKind } from './frame-kind.ts';
import { frameOf } from './frame-link.ts';
import { encodeHello, protocolVersion } from './hello.ts';

export type Probe = 'plain-tcp' | 'no-certificate' | 'foreign-certificate' | 'tls-1.2';

/** The result of a probe. Only 'refused' passes. */
export interface ProbeResult {
  readonly probe: Probe;
  readonly outcome: 'refused' | 'accepted' | 'unreachable' | 'unanswered';
}

export interface SelfTestOptions {
  readonly host: string;
  readonly port: number;
  readonly cluster: ClusterId;
  readonly self: NodeName;
  /** It selects the members' lane, so that a flood of handshakes cannot delay the start. */
  readonly storeId: string;
  readonly material: PeerMaterial;
  /** Milliseconds since 1970. */
  readonly nowMs: number;
  /** Records the source address of each probe. */
  readonly probes: ProbeTracker;
  /** Overrides the default, for tests. */
  readonly refusalTimeoutMs?: number;
}

/** Shorter than the port's idle timeout, so that a timeout is not mistaken for a rejection. */
const refusalTimeoutDefaultMs = 3000;

/** An overloaded machine may be slow to reject, so a probe is retried for three minutes. */
const triesMax = 60;

/** A valid hello, so that only the TLS policy can cause the rejection. */
const helloOf = ({ cluster, self, storeId }: SelfTestOptions): Buffer =>
  frameOf(
    frameKind.hello,
    encodeHello({
      version: protocolVersion,
      cluster,
      name: self,
      storeId: storeIdFrom('0'.repeat(32)),
      boot: '0'.repeat(32),
      connection: 'heartbeat',
      // Without TLS there is no server name, but the queue looks for it in all the first bytes.
      engine: priorityName(storeId),
      address: '',
    }),
  );

/** The only acceptable response to plaintext is a TLS alert (record type 21). */
const isAlert = (bytes: Buffer): boolean => bytes[0] === 21;

const waitForOutcome = (
  socket: Socket,
  connectEvent: 'connect' | 'secureConnect',
  hello: Buffer,
  { timeoutMs, probes }: { readonly timeoutMs: number; readonly probes: ProbeTracker },
): Promise<ProbeResult['outcome']> =>
  new Promise((resolve) => {
    let hasConnected = false;
    const end = (outcome: ProbeResult['outcome']): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(outcome);
    };
    const timer = setTimeout(() => end('unanswered'), timeoutMs);
    socket.once('connect', () => {
      hasConnected = true;
      probes.register(`${socket.localAddress}:${socket.localPort}`);
    });
    socket.once(connectEvent, () => socket.write(hello));
    socket.on('data', (bytes: Buffer) => {
      if (connectEvent === 'secureConnect' || !isAlert(bytes)) end('accepted');
    });
    socket.on('error', () => undefined);
    socket.once('close', () => end(hasConnected ? 'refused' : 'unreachable'));
  });

/** Repeats a probe until its result is conclusive. */
const runProbe = async (
  connectEvent: 'connect' | 'secureConnect',
  options: SelfTestOptions,
  dial: () => Socket,
): Promise<ProbeResult['outcome']> => {
  const hello = helloOf(options);
  const { probes, refusalTimeoutMs: timeoutMs = refusalTimeoutDefaultMs } = options;
  for (let tries = 1; ; tries++) {
    const outcome = await waitForOutcome(dial(), connectEvent, hello, { timeoutMs, probes });
    if (outcome !== 'unanswered' || tries === triesMax) return outcome;
  }
};

/** Without TLS 1.2 suites the probe would fail on the client side. */
const suites12 = 'ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256';

const dialOptionsOf = ({ host, port, storeId }: SelfTestOptions, material: PeerMaterial) => ({
  ...peerDialOptions(material),
  host,
  port,
  servername: priorityName(storeId),
});

/** Runs all probes in parallel. The node must not start unless each result is 'refused'. */
export const runTlsSelfTest = async (options: SelfTestOptions): Promise<readonly ProbeResult[]> => {
  const { host, port, cluster, self, material, nowMs } = options;
  const validOptions = dialOptionsOf(options, material);
  const { cert: _certificate, key: _key, ...anonymous } = validOptions;
  const foreign = foreignCertificate({ kind: 'node', cluster, name: self }, nowMs);
  const tlsProbes: readonly (readonly [Probe, ConnectionOptions])[] = [
    ['no-certificate', anonymous],
    ['foreign-certificate', { ...validOptions, cert: foreign.certificate, key: foreign.key }],
    [
      'tls-1.2',
      { ...validOptions, minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2', ciphers: suites12 },
    ],
  ];
  const plain = runProbe('connect', options, () => connectPlain({ host, port }));
  return Promise.all([
    plain.then((outcome) => ({ probe: 'plain-tcp' as const, outcome })),
    ...tlsProbes.map(async ([probe, tlsOptions]) => ({
      probe,
      outcome: await runProbe('secureConnect', options, () => dialTls(tlsOptions)),
    })),
  ]);
};

/** Presents a chain of more than `chainBytes`. See `ProbeTracker.hasSeenChainLimit`. */
export const probeChainLimit = async (
  options: SelfTestOptions,
  chainBytes: number,
): Promise<void> => {
  const { cluster, self, material, nowMs } = options;
  // The name is in the certificate twice.
  const name = 'x'.repeat(chainBytes / 2);
  const large = foreignCertificate({ kind: 'node', cluster, name: self }, nowMs, name);
  const tlsOptions = dialOptionsOf(options, { ...material, ...large });
  await runProbe('secureConnect', options, () => dialTls(tlsOptions));
};

/** The listener reports a rejection slightly after the probe sees it. */
const reportTimeoutMs = 1000;

/**
 * Recognizes rejections caused by the self-test, so that they are not logged as attacks. Each probe
 * is identified by its source address and port, and matches only one rejection.
 */
export class ProbeTracker {
  readonly #pendingSources = new Set<string>();
  #onReported: (() => void) | undefined;
  /** Whether the listener has rejected a probe for the size of its chain. */
  hasSeenChainLimit = false;

  /** Registers a probe's source address:port. */
  register(from: string): void {
    this.#pendingSources.add(from);
  }

  /** Whether a rejection belongs to a probe. True once per probe. */
  isRefusalOf(from: string, code?: HandshakeFailureCode): boolean {
    const isOwn = this.#pendingSources.delete(from);
    if (isOwn && code === 'chain_limit') this.hasSeenChainLimit = true;
    if (isOwn && this.#pendingSources.size === 0) this.#onReported?.();
    return isOwn;
  }

  /** Waits briefly for outstanding rejections, then forgets all probes. */
  async drain(): Promise<void> {
    if (this.#pendingSources.size > 0) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#onReported = resolve;
      await withTimeout(promise, reportTimeoutMs, undefined);
    }
    this.#onReported = undefined;
    this.#pendingSources.clear();
  }
}
