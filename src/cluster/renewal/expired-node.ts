// Renewal of a node that was off until a certificate expired. It cannot connect to anyone, so it
// listens with the expired certificate and waits. A voter calls it over a connection of its own,
// and recognizes it by the key on record. Running nodes never accept an expired certificate.

import { X509Certificate } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { blockingFiles } from '#base/configured-files/file-group.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Members } from '#cluster/membership/members.ts';
import { OwnKey } from '#cluster/peers/own-key.ts';
import { PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { readCertificates, readPem, readPrivatePem } from '#config/data-directory/pem-files.ts';
import { noBytes } from '#protocol/protobuf.ts';
import type { CallDone } from '#replication/transport/calls.ts';
import { FrameLink, frameOf } from '#replication/transport/frame-link.ts';
import { openPeerListener } from '#replication/transport/peer-listener.ts';
import { keyPinOf, notAfterMsOf, parseCertificateBlocks } from '#security/tls/certificate.ts';
import { manualRenewalAdvice } from '#security/tls/certificate-expiry.ts';
import { certificateIdOf } from '#security/tls/deny-list.ts';
import { formerKeyPins } from '#security/tls/key-history.ts';
import { verifiedCertificate } from '#security/tls/presented-certificates.ts';
import { dialTls } from '#security/tls/secure-context.ts';
import { introductionDialOptions, type PeerMaterial } from '#security/tls/tls-options.ts';
import { AutomaticRenewal } from './automatic-renewal.ts';
import { OwnCertificates } from './own-certificates.ts';
import { isBuiltIn, type Order, type RenewalService } from './renewal-messages.ts';

const { method } = peerCalls.certificates;
const messageBytesMax = 128 * 1024;
const idleMsMax = 10_000;

/** Resolves to the first `count` frames on a connection. */
const readFrames = (socket: TLSSocket, count: number): Promise<readonly Buffer[]> =>
  new Promise((resolve, reject) => {
    const frames: Buffer[] = [];
    socket.setTimeout(idleMsMax, () => socket.destroy(new Error('it does not respond')));
    socket.on('error', (error) => {
      const refusal = `its certificate is not from the peer CA (${socket.authorizationError})`;
      reject(socket.authorizationError ? new Error(refusal) : error);
    });
    socket.on('close', () => reject(new Error('it closed the connection')));
    new FrameLink(socket, {
      frameBytesMax: messageBytesMax,
      monotonicMs: () => performance.now(),
      onChunkEnd: () => undefined,
      onBroken: (reason) => socket.destroy(new Error(reason)),
      onFrame: (kind, payload) => {
        if (kind !== method) socket.destroy();
        else if (frames.push(Buffer.from(payload)) === count) resolve(frames);
        return !socket.destroyed && frames.length < count;
      },
    });
  });

/** Calls to members that are not connected, each over a new connection. */
export const callsToExpired = (
  members: Pick<Members, 'addresses' | 'record' | 'denial'>,
  material: () => PeerMaterial,
): PeerCalls => {
  const exchange = async (name: NodeName, request: Uint8Array): Promise<Buffer> => {
    const address = parseHostPort(members.addresses().get(name) ?? '');
    if (address === undefined) throw new Error('it has no address');
    const options = { ...introductionDialOptions(material()), ...address };
    let certificate: X509Certificate | undefined;
    const socket = dialTls(options, { acceptsExpired: true }).once('secureConnect', () => {
      certificate = verifiedCertificate(socket);
      // A request contains no secret, so the peer's key is checked when it has replied.
      socket.write(frameOf(method, request));
    });
    const frames = await readFrames(socket, 2).finally(() => socket.destroy());
    const [history = noBytes, reply = noBytes] = frames;
    if (certificate === undefined) throw new Error('it has no certificate');
    const pin = keyPinOf(certificate);
    if (![pin, ...formerKeyPins(history, name, pin)].includes(members.record(name)?.keyPin ?? '')) {
      throw new Error('its key is not the one on record');
    }
    if (members.denial({ name, ...certificateIdOf(certificate) })) throw new Error('it is denied');
    return Buffer.from(reply);
  };
  const call = async (to: NodeName, request: Uint8Array, done: CallDone): Promise<void> => {
    try {
      done({ kind: 'reply', payload: await exchange(to, request) });
    } catch (error) {
      done({ kind: 'failed', reason: messageOf(error), sent: true });
    }
  };
  return new PeerCalls({
    call: (to, _method, request, _timeoutMs, done) => void call(to, request, done),
  });
};

const pollMs = 500;

/**
 * Waits while a certificate from a built-in CA has expired. An expired one from another PKI is left
 * for the validation at startup to refuse.
 *
 * @throws CodedError `address_in_use`, `config_invalid`
 */
export const waitForRenewal = async (
  config: NodeConfig,
  identity: DirectoryIdentity,
  effects: NodeEffects,
  log: Logger,
): Promise<void> => {
  const findExpired = (): string | undefined =>
    [config.peer.certificate, config.http.certificate].find((path) => {
      const leaf = tryReadLeaf(path, effects.files);
      return (
        leaf && isBuiltIn(leaf, identity.cluster) && notAfterMsOf(leaf) < effects.clock.wallMs()
      );
    });
  const expired = findExpired();
  if (expired === undefined) return;
  await using _listener = await acceptRenewal(config, identity, effects, log);
  const hasExpired = (ca: X509Certificate) => notAfterMsOf(ca) < effects.clock.wallMs();
  const isCaExpired = [config.peer.ca, config.http.clientCa].some(
    (path) =>
      path && parseCertificateBlocks(readCertificates(path, effects.files)).every(hasExpired),
  );
  const remedy = isCaExpired
    ? 'So has a CA: run "stockade rotate-ca --expired"'
    : 'Unless renewal is automatic, run "stockade renew"';
  const advice = config.ca.manual
    ? `Note that ${manualRenewalAdvice}`
    : `${remedy} on a voter that has the CA keys (docs/guides/certificates.md)`;
  log.error(
    `waiting for a new certificate: ${expired} has expired, if this machine's clock is right. ${advice}.`,
  );
  while (findExpired() !== undefined) await setTimeout(pollMs);
};

/** The validation at startup reports an unreadable file. */
const tryReadLeaf = (path: string, files: FileSystem): X509Certificate | undefined => {
  try {
    return new X509Certificate(readPem(path, files));
  } catch {
    return undefined;
  }
};

/** Accepts new certificates until it is disposed: from a voter, or from this node's own CA. */
const acceptRenewal = async (
  config: NodeConfig,
  identity: DirectoryIdentity,
  effects: NodeEffects,
  log: Logger,
): Promise<AsyncDisposable> => {
  const files = blockingFiles;
  const own = new OwnCertificates(config, identity, { files, clock: effects.clock }, log);
  const respond = async (order: Order | undefined) => {
    // Without its log, the node cannot tell whether the caller is a voter.
    if (order?.change.trust !== undefined) {
      throw new CodedError('not_ready', 'it accepts a new CA only after it has started');
    }
    if (order !== undefined) await own.install(order);
    return own.report([]);
  };
  const calls = new PeerCalls({ call: () => undefined });
  calls.serve(peerCalls.certificates, ({ order }) => respond(order));
  const material = {
    certificate: readPem(config.peer.certificate, files),
    key: readPrivatePem(config.peer.key, files),
    ca: readPem(config.peer.ca, files),
  };
  const { history } = new OwnKey(identity.name, config.node.data, material, effects);
  const serve = async (socket: TLSSocket, caller: NodeName): Promise<void> => {
    const [request = Buffer.alloc(0)] = await readFrames(socket, 1);
    const reply = await calls.dispatch(caller, method, request);
    if (typeof reply === 'string') socket.destroy();
    else socket.end(Buffer.concat([frameOf(method, history), frameOf(method, reply)]));
  };
  const opened = new AsyncDisposableStack();
  const listener = await openPeerListener({
    ...config.peer.listen,
    cluster: identity.cluster,
    storeId: identity.store,
    material: () => material,
    onAuthenticated: (socket) => socket.destroy(),
    onIntroduction: (socket, { name }) => void serve(socket, name).catch(() => socket.destroy()),
    onRefused: () => undefined,
  });
  opened.defer(() => listener.close());
  const service: RenewalService = {
    surveyCertificates: async () => ({
      cluster: identity.cluster,
      lifetimeMs: config.ca.lifetime,
      hasQuorum: false,
      reports: [[identity.name, own.report([])]],
      missing: [],
    }),
    orderCertificates: async ({ order }) => respond(order),
  };
  const alarms = { raise: (_: string, message: string) => log.error(message), clear: () => {} };
  opened.use(new AutomaticRenewal({ settings: config.ca, service, alarms, files, log }));
  return opened;
};
