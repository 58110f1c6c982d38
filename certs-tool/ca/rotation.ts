// The stages of CA rotation and their preconditions. To avoid an outage, all holders first trust
// both CAs, then receive certificates from the new CA, and only then is the old CA dropped. This
// module does not modify anything.

import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { authorityKindOf, formatHolder, type Holder, holderOf } from '#certs-tool/pki/holder.ts';
import type { Machine } from '#certs-tool/system.ts';
import { type ParsedCertificate, parseCertificates } from '#certs-tool/x509/certificate.ts';
import {
  type AuthorityDirectory,
  type AuthorityState,
  authorityState,
  findIssuer,
  readGeneration,
} from './directory.ts';
import type { IssuedRecord } from './inventory.ts';
import { leafPaths } from './issuance.ts';
import { activeCertificates } from './revocation.ts';

export type RotationStage = 'settled' | 'trust-both' | 'reissue';

export const stageOf = ({ issuing, trusted }: AuthorityState): RotationStage => {
  if (trusted.length === 1) return 'settled';
  return issuing === Math.min(...trusted) ? 'trust-both' : 'reissue';
};

/** The newest active certificate of each holder. */
export const activeHolders = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): readonly IssuedRecord[] => {
  const records = activeCertificates(directory, machine).filter((record) => record.kind === kind);
  return [...new Map(records.map((record) => [record.holder, record])).values()];
};

/** A holder that is not ready for the next stage. */
export interface BlockingHolder {
  readonly holder: string;
  readonly message: string;
}

const fingerprints = (certificates: readonly ParsedCertificate[]): ReadonlySet<string> =>
  new Set(certificates.map(({ certificate }) => certificate.fingerprint256));

const readLeaves = (
  path: string,
  kind: AuthorityKind,
  { files }: Machine,
): readonly { readonly holder: Holder; readonly cert: ParsedCertificate }[] =>
  files
    .listDirectory(path)
    .filter((name) => name.endsWith('.crt'))
    .flatMap((name) => parseCertificates(files.readText(`${path}/${name}`)).slice(0, 1))
    .flatMap((cert) => {
      const holder = holderOf(cert)?.holder;
      return holder !== undefined && authorityKindOf(holder) === kind ? [{ holder, cert }] : [];
    });

/** The holders whose files in `path` show that they are ready for the next stage. */
const readyHolders = (
  path: string,
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): readonly string[] => {
  const state = authorityState(directory, kind);
  return readLeaves(path, kind, machine)
    .filter(({ holder, cert }) => {
      if (stageOf(state) === 'reissue') {
        return findIssuer(cert, directory, machine)?.generation === state.issuing;
      }
      const trust = leafPaths(path, holder).trust;
      if (machine.files.status(trust) === undefined) return false;
      const trusted = fingerprints(parseCertificates(machine.files.readText(trust)));
      return state.trusted.every((generation) => {
        const { certificate } = readGeneration(directory, kind, generation, machine);
        return trusted.has(certificate.fingerprint256);
      });
    })
    .map(({ holder }) => formatHolder(holder));
};

/** Directories to inspect, and holders that the operator declares ready. */
export interface ReadinessEvidence {
  readonly directories: readonly string[];
  readonly confirmed: readonly string[];
}

/** The holders that block the next stage. Empty if no rotation is in progress. */
export const blockingHolders = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  { directories, confirmed }: ReadinessEvidence,
  machine: Machine,
): readonly BlockingHolder[] => {
  const state = authorityState(directory, kind);
  const stage = stageOf(state);
  if (stage === 'settled') return [];
  const ready = new Set([
    ...confirmed,
    ...directories.flatMap((path) => readyHolders(path, directory, kind, machine)),
  ]);
  return activeHolders(directory, kind, machine).flatMap(({ holder, generation }) => {
    if (stage === 'reissue' && generation !== state.issuing) {
      return [{ holder, message: 'has no certificate from the new CA' }];
    }
    if (ready.has(holder)) return [];
    const message =
      stage === 'reissue'
        ? 'is not known to use its new certificate'
        : 'is not known to trust the new CA';
    return [{ holder, message }];
  });
};
