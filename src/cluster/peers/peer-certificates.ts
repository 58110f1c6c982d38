// Reloads the peer port's certificates and monitors their expiry. A certificate with a new key is
// rejected, because the other members would no longer accept this node.

import { X509Certificate } from 'node:crypto';
import { CodedError } from '#errors.ts';
import type { Logger } from '#telemetry/logger.ts';
import { keyPinOf } from '#tls/certificate.ts';
import {
  type CertificateExpiry,
  ExpiryMonitor,
  expiryCheckIntervalMs,
  peerExpiries,
} from '#tls/certificate-expiry.ts';
import {
  MaterialWatch,
  materialPollIntervalMs,
  type Reload,
  type ReloadableMaterial,
} from '#tls/reloadable-material.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';

export interface PeerCertificatesOptions {
  readonly material: ReloadableMaterial<PeerMaterial>;
  readonly log: Pick<Logger, 'info' | 'warn' | 'error'>;
  readonly wallMs: () => number;
  /** This node's key pin in the cluster record, or undefined if it has no record yet. */
  readonly keyPinOnRecord: () => string | undefined;
  /** Called after a reload, so that open connections can be checked again. */
  readonly onReloaded: (ends: readonly CertificateExpiry[]) => void;
}

export interface PeerCertificates {
  /** Checks the files now. */
  reload(): Reload;
  stop(): void;
}

const pinOf = ({ certificate }: PeerMaterial): string => keyPinOf(new X509Certificate(certificate));

/** Requires the recorded key or, without a record, the key in use. */
const requireSameKey = (
  loaded: PeerMaterial,
  { material, keyPinOnRecord }: PeerCertificatesOptions,
): void => {
  if (pinOf(loaded) === (keyPinOnRecord() ?? pinOf(material.current()))) return;
  throw new CodedError(
    'certificate_invalid',
    'the peer certificate has another key than the cluster has on record for this node',
    {
      hint: 'Restore the previous key and certificate. To change the key, remove the node and admit it again.',
    },
  );
};

/** Polls the certificate files until `stop` is called. */
export const watchPeerCertificates = (options: PeerCertificatesOptions): PeerCertificates => {
  const { material, log, wallMs, onReloaded } = options;
  const ends = (): readonly CertificateExpiry[] => peerExpiries(material.current());
  const expiryMonitor = new ExpiryMonitor(ends, log, wallMs);
  const watch = new MaterialWatch({
    material,
    what: 'peer',
    log,
    accept: (loaded) => requireSameKey(loaded, options),
    onReloaded: () => {
      expiryMonitor.poll();
      onReloaded(ends());
    },
  });
  expiryMonitor.poll();
  const timers = [
    setInterval(() => watch.poll(), materialPollIntervalMs),
    setInterval(() => expiryMonitor.poll(), expiryCheckIntervalMs),
  ];
  return {
    reload: () => watch.poll(),
    stop: () => {
      for (const timer of timers) clearInterval(timer);
    },
  };
};
