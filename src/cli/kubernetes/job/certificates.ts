// Keeps a valid certificate for each pod, and one for HTTPS, in Secrets with cert-manager's keys.
// The CAs are an authority directory of `stockade-certs`, whose files are the keys of a Secret.
import { createPublicKey } from 'node:crypto';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { parseDurationMs } from '#base/text/duration.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { ensureDirectory, readText } from '#certs-tool/files.ts';
import { type Holder, profiles } from '#certs-tool/pki/holder.ts';
import { loopbackHosts, parseHosts } from '#certs-tool/pki/host.ts';
import { altNamesOf, parseCertificates } from '#certs-tool/pki/parse.ts';
import { podsOf, type Release, serviceHostsOf } from '#cli/kubernetes/release.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import type { Secrets } from './kubernetes-api.ts';
import { isRenewalDue } from './renewal-time.ts';

/** The longest that `stockade-certs` allows, because only a person can replace these CAs. */
const authorityDays = 3650;

interface Leaf {
  readonly secret: string;
  readonly holder: Holder;
  readonly hosts: readonly string[];
}

const leavesOf = (release: Release): readonly Leaf[] => {
  const pods = podsOf(release);
  const httpsHosts = parseHosts([
    ...serviceHostsOf(release),
    ...pods.map(({ host }) => host),
    // For kubectl port-forward.
    ...loopbackHosts,
    ...release.certificates.hosts,
  ]);
  return [
    {
      secret: `${release.name}-https`,
      holder: { kind: 'https', name: release.name },
      hosts: httpsHosts,
    },
    ...pods.map(
      ({ name, host }): Leaf => ({
        secret: `${name}-peer`,
        holder: { kind: 'node', name: nodeNameFrom(name) },
        hosts: [host],
      }),
    ),
  ];
};

/**
 * Issues each certificate that is missing, is due, or has other hosts or another CA than it should.
 *
 * @param directory a new directory for the CA keys, which should be in memory
 * @throws CodedError `safety_check` if there are certificates but no CAs
 */
export const issueCertificates = async (
  release: Release,
  secrets: Secrets,
  directory: string,
): Promise<void> => {
  const authority = await openAuthority(release, secrets, directory);
  const lifetimeMs = parseDurationMs(release.certificates.lifetime) ?? 0;
  for (const { secret, holder, hosts } of leavesOf(release)) {
    const { ca } = profiles[holder.kind];
    const old = await secrets.read(secret);
    const [current] = parseCertificates(old?.['tls.crt'] ?? '');
    const trust = { 'ca.crt': authority.trust(ca) };
    const isFromCurrentCa =
      current !== undefined && authority.issuerOf(ca, current) === authority.state(ca).issuing;
    const isUpToDate =
      isFromCurrentCa &&
      altNamesOf(current).hosts.join() === hosts.join() &&
      !isRenewalDue(current.validToDate.getTime() - Date.now(), lifetimeMs);
    if (isUpToDate) {
      await secrets.write(secret, trust);
      continue;
    }
    // A node keeps its key, as in `stockade-certs renew`: it can prove only so many changes.
    // But CAs are replaced after a leak, so a new one must not certify a key that may be stolen.
    const keepsKey = holder.kind === 'node' && isFromCurrentCa;
    const key = (keepsKey && old?.['tls.key']) || newPrivateKey();
    const days = lifetimeMs / dayMs;
    const certificate = authority.issue(holder, createPublicKey(key), { hosts, days });
    await secrets.write(secret, { ...trust, 'tls.crt': certificate, 'tls.key': key });
  }
};

const openAuthority = async (
  release: Release,
  secrets: Secrets,
  directory: string,
): Promise<AuthorityDirectory> => {
  const name = `${release.name}-authority`;
  const stored = await secrets.read(name);
  if (stored !== undefined) {
    ensureDirectory(directory);
    for (const [file, content] of Object.entries(stored)) {
      writeFileAtomically({ path: join(directory, file), content }, systemEffects);
    }
    return AuthorityDirectory.open(directory);
  }
  for (const { secret } of leavesOf(release)) {
    if ((await secrets.read(secret)) === undefined) continue;
    throw new CodedError('safety_check', `the Secret ${secret} exists, but ${name} does not`, {
      hint: 'New CAs would cut off nodes and clients. Restore that Secret, set certificates.supplied, or see "Replacing the CAs" in docs/guides/kubernetes.md.',
    });
  }
  const authority = AuthorityDirectory.create(directory, { days: authorityDays });
  const files = systemEffects.files
    .list(directory)
    .map((file) => [file, readText(join(directory, file))] as const);
  await secrets.write(name, Object.fromEntries(files));
  return authority;
};
