// A node's side of renewal: it reports its certificates, makes its next keys, and installs what a
// CA that it already trusts has signed. Certificates and CAs of another PKI are left alone.

import { createPublicKey, verify, X509Certificate } from 'node:crypto';
import { dirname } from 'node:path';
import type { ConfiguredFiles } from '#base/configured-files/file-group.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import { type FileSystem, publicFileMode } from '#base/io/file-system.ts';
import { writeAccessHint } from '#base/io/write-access.ts';
import { type AtomicWrite, pendingPathOf } from '#base/io/write-file-atomically.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { NodeConfig } from '#config/config.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { readCertificates, readPem } from '#config/data-directory/pem-files.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { type AuthorityKind, parseCertificateBlocks } from '#security/tls/certificate.ts';
import {
  checkHttpsMaterial,
  checkPeerMaterial,
  type ExpectedNode,
} from '#security/tls/material.ts';
import {
  type Change,
  httpsNamesLengthMax,
  isBuiltIn,
  type LeafName,
  leafNames,
  type Order,
  orderBytes,
  type Report,
} from './renewal-messages.ts';

export type CertificatePaths = Pick<NodeConfig, 'peer' | 'http'>;

/** A key is not kept waiting for long, so that a renewed key is really new. */
const nextKeysMsMax = 3_600_000;

interface CertificateEffects {
  readonly files: ConfiguredFiles;
  readonly clock: Clock;
}

export class OwnCertificates {
  readonly #paths: CertificatePaths;
  readonly #self: ExpectedNode;
  readonly #effects: CertificateEffects;
  readonly #log: Logger;
  /** Private keys as PEM. They reach the disk only together with their certificates. */
  #next: { readonly peer: string; readonly https: string; readonly madeMs: number } | undefined;

  constructor(
    paths: CertificatePaths,
    self: ExpectedNode,
    effects: CertificateEffects,
    log: Logger,
  ) {
    this.#paths = paths;
    this.#self = self;
    this.#effects = effects;
    this.#log = log;
  }

  report(linkIssuers: readonly string[]): Report {
    const { clock } = this.#effects;
    if (this.#next !== undefined && clock.monotonicMs() - this.#next.madeMs > nextKeysMsMax) {
      this.#next = undefined;
    }
    const certificates = { peer: this.#builtInLeaf('peer'), https: this.#builtInLeaf('https') };
    const readOnlyDirectory = this.#findReadOnlyDirectory(
      leafNames
        .filter((leaf) => certificates[leaf] !== '')
        .map((leaf) => leafPathsOf(this.#paths, leaf))
        .flatMap(({ certificate, key }) => [certificate, key]),
    );
    return {
      wallMs: Math.round(clock.wallMs()),
      certificates,
      httpsNames: (this.#leaf('https').subjectAltName ?? '').slice(0, httpsNamesLengthMax),
      nextKeys: this.#nextPublicKeys(),
      trust: { peer: this.#builtInCas('peer'), client: this.#builtInCas('client') },
      linkIssuers: [...new Set(linkIssuers)],
      ...(readOnlyDirectory !== undefined && { readOnlyDirectory }),
    };
  }

  /**
   * Validates an order and writes its files. The caller then reloads them.
   *
   * @throws CodedError `unauthenticated` unless a trusted CA has signed the order for this node's
   *   next keys; `certificate_invalid` if the result would not be valid here; `storage_failed`
   */
  async install({ change, signature }: Order): Promise<void> {
    // Only a CA of the same kind may introduce a CA. A node that requests no client certificates
    // has no client CA, so either may deliver certificates.
    const kinds: AuthorityKind[] = change.trust ? [change.trust.kind] : ['peer', 'client'];
    const signed = orderBytes(this.#self.name, this.#nextPublicKeys(), change);
    const isSigned = kinds
      .flatMap((kind) => parseCertificateBlocks(this.#builtInCas(kind)))
      .some(({ publicKey }) =>
        verify('sha256', signed, publicKey, Buffer.from(signature, 'base64')),
      );
    if (!isSigned) {
      throw new CodedError(
        'unauthenticated',
        'the order is out of date, or is not signed by a CA that this node trusts',
      );
    }
    try {
      const writes = this.#consume(change);
      const readOnly = this.#findReadOnlyDirectory(writes.map(({ path }) => path));
      if (readOnly !== undefined) throw new Error(describeReadOnly(this.#self.name, readOnly));
      await this.#effects.files.replace(writes);
      this.#log.info({ audit: 'certificates', files: writes.map(({ path }) => path) }, 'renewed');
    } catch (error) {
      throw toCodedError(error, 'storage_failed');
    }
  }

  /** Returns the files to write, and uses up the next keys, so that no order is accepted twice. */
  #consume(change: Change): readonly AtomicWrite[] {
    try {
      return change.trust ? this.#trustFile(change.trust) : this.#leafFiles(change);
    } finally {
      this.#next = undefined;
    }
  }

  #leafFiles({ certificates = {} }: Change): readonly AtomicWrite[] {
    const nowMs = this.#effects.clock.wallMs();
    return leafNames.flatMap((leaf) => {
      const certificate = certificates[leaf];
      if (certificate === undefined || this.#builtInLeaf(leaf) === '') return [];
      const key = this.#nextKeys()[leaf];
      if (leaf === 'https') checkHttpsMaterial({ certificate, key, clientCa: undefined }, nowMs);
      else
        checkPeerMaterial(
          { certificate, key, ca: this.#read(this.#paths.peer.ca) },
          this.#self,
          nowMs,
        );
      const paths = leafPathsOf(this.#paths, leaf);
      return [
        { path: paths.key, content: Buffer.from(key) },
        { path: paths.certificate, content: Buffer.from(certificate), mode: publicFileMode },
      ];
    });
  }

  #trustFile({ kind, bundle }: NonNullable<Change['trust']>): readonly AtomicWrite[] {
    const path = caPathOf(this.#paths, kind) ?? '';
    const foreign = parseCertificateBlocks(this.#read(path)).filter((ca) => !this.#isBuiltIn(ca));
    const ca = bundle + foreign.join('');
    // The node must still be able to start with these files.
    const { certificate, key } = leafPathsOf(this.#paths, kind === 'peer' ? 'peer' : 'https');
    const pair = { certificate: this.#read(certificate), key: this.#read(key) };
    const nowMs = this.#effects.clock.wallMs();
    if (kind === 'peer') checkPeerMaterial({ ...pair, ca }, this.#self, nowMs);
    else checkHttpsMaterial({ ...pair, clientCa: ca }, nowMs);
    return [{ path, content: Buffer.from(ca), mode: publicFileMode }];
  }

  #nextKeys(): Readonly<Record<LeafName, string>> {
    const madeMs = this.#effects.clock.monotonicMs();
    this.#next ??= { peer: newPrivateKey(), https: newPrivateKey(), madeMs };
    return this.#next;
  }

  #nextPublicKeys(): Report['nextKeys'] {
    const publicKeyOf = (leaf: LeafName): string =>
      createPublicKey(this.#nextKeys()[leaf]).export({ type: 'spki', format: 'pem' }).toString();
    return { peer: publicKeyOf('peer'), https: publicKeyOf('https') };
  }

  #leaf(leaf: LeafName): X509Certificate {
    return new X509Certificate(
      readCertificates(leafPathsOf(this.#paths, leaf).certificate, this.#effects.files),
    );
  }

  #builtInLeaf(leaf: LeafName): string {
    const certificate = this.#leaf(leaf);
    return this.#isBuiltIn(certificate) ? certificate.toString() : '';
  }

  #builtInCas(kind: AuthorityKind): string {
    const path = caPathOf(this.#paths, kind);
    const authorities = path === undefined ? [] : parseCertificateBlocks(this.#read(path));
    return authorities.filter((ca) => this.#isBuiltIn(ca)).join('');
  }

  #isBuiltIn(certificate: X509Certificate): boolean {
    return isBuiltIn(certificate, this.#self.cluster);
  }

  #read(path: string): string {
    return readPem(path, this.#effects.files);
  }

  #findReadOnlyDirectory(paths: readonly string[]): string | undefined {
    const readOnly = paths.find((path) => !this.#effects.files.canReplace(path));
    return readOnly && dirname(readOnly);
  }
}

/** Why a member cannot install certificates, and what to do. */
export const describeReadOnly = (member: string, directory: string): string =>
  `${member} cannot write to ${directory}. ${writeAccessHint}`;

const leafPathsOf = ({ peer, http }: CertificatePaths, leaf: LeafName) =>
  leaf === 'peer' ? peer : http;

export const caPathOf = (paths: CertificatePaths, kind: AuthorityKind): string | undefined =>
  kind === 'peer' ? paths.peer.ca : paths.http.clientCa;

/**
 * Completes an installation that a crash interrupted. A key is renamed before its certificate, so a
 * pending certificate without a pending key belongs to the key in place.
 */
export const finishInstallation = (paths: CertificatePaths, files: FileSystem): void => {
  for (const { certificate, key } of [paths.peer, paths.http]) {
    const isPending = (path: string): boolean => files.status(pendingPathOf(path)) !== undefined;
    if (!isPending(certificate) || isPending(key)) continue;
    const pending = readPublicText(pendingPathOf(certificate), files);
    const publicKey = createPublicKey(readPem(key, files));
    if (parseCertificateBlocks(pending)[0]?.publicKey.equals(publicKey) !== true) continue;
    files.rename(pendingPathOf(certificate), certificate);
    files.syncDirectory(dirname(certificate));
  }
};
