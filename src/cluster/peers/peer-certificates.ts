// Reloads the peer port's certificates and registers a new key.

import type { Logger } from '#base/telemetry/logger.ts';
import type { KeyRegistration } from '#cluster/membership/membership-changes.ts';
import { type CertificateExpiry, peerExpiries } from '#security/tls/certificate-expiry.ts';
import {
  MaterialWatch,
  type ReloadableMaterial,
  type ReloadResult,
} from '#security/tls/reloadable-material.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import type { OwnKey } from './own-key.ts';

export interface PeerCertificatesOptions {
  readonly material: ReloadableMaterial<PeerMaterial>;
  readonly log: Pick<Logger, 'info' | 'warn' | 'error'>;
  /** This node's key pin in the cluster record, or undefined if it has no record yet. */
  readonly keyPinOnRecord: () => string | undefined;
  readonly ownKey: OwnKey;
  /** Called after each later poll until the key in use is on record. */
  readonly registerKey: (key: KeyRegistration) => Promise<void>;
  /** Called after a reload, so that open connections can be checked again. */
  readonly onReloaded: (expiries: readonly CertificateExpiry[]) => void;
}

export interface PeerCertificates {
  /** Checks the files now. */
  reload(): ReloadResult;
  /** See `MaterialWatch.refusal`. */
  refusal(): string | undefined;
}

const maybeRegisterKey = async (options: PeerCertificatesOptions): Promise<void> => {
  const pinOnRecord = options.keyPinOnRecord();
  if (pinOnRecord === undefined) return;
  try {
    const key = options.ownKey.registration(options.material.current(), pinOnRecord);
    if (key !== undefined) await options.registerKey(key);
  } catch (error) {
    options.log.warn({ err: error }, 'the new peer key is not on record yet; will retry');
  }
};

/** The caller polls with `reload`. */
export const watchPeerCertificates = (options: PeerCertificatesOptions): PeerCertificates => {
  const { material, log, onReloaded } = options;
  const watch = new MaterialWatch({
    material,
    what: 'peer',
    log,
    accept: (loaded) => options.ownKey.replace(material.current(), loaded),
    onReloaded: (_, current) => onReloaded(peerExpiries(current)),
  });
  const reload = (): ReloadResult => {
    const result = watch.poll();
    // The record refuses the old key, so leave time for handshakes that began with it.
    if (result.kind !== 'reloaded') void maybeRegisterKey(options);
    return result;
  };
  return { reload, refusal: () => watch.refusal };
};
