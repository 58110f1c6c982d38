// Security checks that must pass before a node serves.

import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import { allAddresses } from '#base/io/addresses.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { type FileSystem, systemErrorCode } from '#base/io/file-system.ts';
import { isOpenToGroup } from '#base/io/private-path.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { NodeConfig } from '#config/config.ts';
import { readCertificates, readPem } from '#config/data-directory/pem-files.ts';
import {
  type Probe,
  probeChainLimit,
  runTlsSelfTest,
} from '#replication/transport/tls-self-test.ts';
import { parseCertificateBlocks } from '#security/tls/certificate.ts';
import { pemBlocksIn } from '#security/tls/pem.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import type { RaftNode } from './raft-node.ts';

const isKeyOf = (text: string, authorities: readonly X509Certificate[]): boolean => {
  // The certificate tool uses this passphrase-protected format only for CA keys.
  if (pemBlocksIn(text).some(({ label }) => label === 'STOCKADE SEALED KEY')) return true;
  try {
    const key = createPrivateKey(text);
    return authorities.some((authority) => authority.checkPrivateKey(key));
  } catch {
    return false;
  }
};

/** A directory that this user cannot read is no risk. */
const listIfReadable = (directory: string, files: FileSystem): readonly string[] => {
  try {
    return files.list(directory);
  } catch (error) {
    if (systemErrorCode(error) !== undefined) return [];
    throw error;
  }
};

const readIfReadable = (path: string, files: FileSystem): string => {
  try {
    return readPem(path, files);
  } catch (error) {
    if (error instanceof CodedError) return '';
    throw error;
  }
};

/**
 * Refuses a CA key next to this node's certificates. An attacker who took over the server could use
 * it to issue node and user certificates.
 *
 * @throws CodedError `file_permissions` with the key's path
 */
export const refuseAuthorityKeys = (
  { peer, http }: Pick<NodeConfig, 'peer' | 'http'>,
  files: FileSystem,
): void => {
  const caPaths = [peer.ca, ...(http.clientCa === undefined ? [] : [http.clientCa])];
  const authorities = caPaths.flatMap((path) =>
    parseCertificateBlocks(readCertificates(path, files)),
  );
  const directories = new Set(
    [peer.certificate, peer.ca, http.certificate, ...caPaths].map(dirname),
  );
  for (const directory of directories) {
    for (const name of listIfReadable(directory, files).filter((file) => file.endsWith('.key'))) {
      const path = join(directory, name);
      if (!isKeyOf(readIfReadable(path, files), authorities)) continue;
      throw new CodedError('file_permissions', `${path} is the key of a CA`, {
        hint: 'It does not belong on a server: move it to where certificates are signed.',
      });
    }
  }
};

const clockPollMs = 500;
const clockWarningIntervalMs = 30_000;

/** When each certificate in a file becomes valid. Loading it reports an unreadable file. */
const validFromTimes = (path: string, files: FileSystem): readonly number[] => {
  try {
    return parseCertificateBlocks(readPem(path, files)).map(({ validFromDate }) =>
      validFromDate.getTime(),
    );
  } catch {
    return [];
  }
};

/**
 * Waits until the node's certificates are no longer dated in the future. A machine without a
 * battery-backed clock boots in the past, and is set right by NTP a little later.
 */
export const waitForValidityPeriod = async (
  { peer, http }: Pick<NodeConfig, 'peer' | 'http'>,
  { files, clock }: NodeEffects,
  log: Logger,
): Promise<void> => {
  let nextWarningMs = 0;
  for (const path of [peer.certificate, http.certificate]) {
    for (;;) {
      const validFromMs = Math.max(0, ...validFromTimes(path, files));
      if (validFromMs <= clock.wallMs()) break;
      if (clock.monotonicMs() >= nextWarningMs) {
        nextWarningMs = clock.monotonicMs() + clockWarningIntervalMs;
        const [validFrom, now] = [validFromMs, clock.wallMs()].map((ms) =>
          new Date(ms).toISOString(),
        );
        log.warn(
          `waiting for the clock: ${path} is not valid before ${validFrom}, and the time here is ${now}. Check time synchronization on this machine and on the one that issued the certificate. If the issuer's clock was ahead, see "A wrong clock" in docs/guides/certificates.md.`,
        );
      }
      await setTimeout(clockPollMs);
    }
  }
};

/** Logs the secrets that a group can access. Call it after they have been read successfully. */
export const warnOfGroupAccess = (config: NodeConfig, files: FileSystem, log: Logger): void => {
  const paths = [config.node.data, config.peer.key, config.http.key, config.auth.file].filter(
    (path) => isOpenToGroup(path, files),
  );
  if (paths.length > 0) log.warn({ paths }, 'every member of their group can access these files');
};

const probeDescriptions: Readonly<Record<Probe, string>> = {
  'plain-tcp': 'plain TCP',
  'no-certificate': 'no certificate',
  'foreign-certificate': 'a foreign certificate',
  'tls-1.2': 'TLS 1.2',
};

const unboundedHandshakes =
  'the cost of a TLS handshake is not bounded, so anyone who reaches a port can stall this node, and it cannot renew members whose certificates have expired. Install Stockade with its optional package koffi, and restart.';

/**
 * Connects to this node's own peer port without valid credentials.
 *
 * @throws CodedError `internal` if the port accepts such a connection, or `unreachable`
 */
export const verifyPeerPort = async (
  { config, effects, identity, peers, alarms }: RaftNode,
  material: PeerMaterial,
  log: Logger,
): Promise<void> => {
  const { probes } = peers;
  const { host } = config.peer.listen;
  const options = {
    // A machine without IPv6 cannot connect to `::`.
    host: host === allAddresses ? '127.0.0.1' : host,
    port: peers.transport.port,
    cluster: identity.cluster,
    self: identity.name,
    storeId: identity.store,
    material,
    nowMs: effects.clock.wallMs(),
    probes,
  };
  const [results] = await Promise.all([
    runTlsSelfTest(options),
    probeChainLimit(options, config.tls.chainBytes),
  ]);
  await probes.drain();
  const failures = results.filter(({ outcome }) => outcome !== 'refused');
  if (failures.length === 0) {
    if (!probes.hasSeenChainLimit) alarms.raise('handshakes_unbounded', unboundedHandshakes);
    const refused = results.map(({ probe }) => probeDescriptions[probe]).join(', ');
    log.info({ refused }, 'TLS self-test passed: the peer port refuses unauthenticated clients');
    return;
  }
  const details = failures.map(({ probe, outcome }) => `${probe} ${outcome}`).join(', ');
  if (failures.every(({ outcome }) => outcome !== 'accepted')) {
    throw new CodedError('unreachable', `the TLS self-test got no answer: ${details}`, {
      hint: 'Check that the machine is not overloaded, and that no firewall keeps it from its own peer port.',
    });
  }
  throw new CodedError(
    'internal',
    `the peer port does not refuse unauthenticated clients: ${details}`,
    {
      hint: 'The node cannot start safely. Report this as a security bug.',
    },
  );
};
