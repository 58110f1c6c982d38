// A new certificate for a stolen key would be dated after the cutoff of its denial, and so log in.
// Every command that denies a user's certificates therefore tells the local CA not to issue one.

import { messageOf } from '#base/errors.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { findAdmissionPaths } from '#cli/admission/admit-command.ts';
import type { TargetOptions } from '#cli/target.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { canonicalSerial } from '#security/tls/deny-list.ts';
import { printNotes } from './revocation-report.ts';

/**
 * Records the keys of the denied certificates, or prints a note if this machine has no CA.
 *
 * @returns the users to which the CA has ever issued a certificate, such as `user:app`
 */
export const denyKeys = async (
  options: TargetOptions,
  targets: readonly Pick<DeniedRecord, 'name' | 'serial'>[],
): Promise<readonly string[]> => {
  try {
    const { issued, denied } = AuthorityDirectory.open(
      (await findAdmissionPaths(options)).authority,
    );
    const records = issued.read().filter(({ holder }) => holder.startsWith('user:'));
    const keyPins = new Set(denied.read().map(({ keyPin }) => keyPin));
    for (const record of records) {
      const serial = canonicalSerial(record.serial);
      const isTarget = targets.some((one) => one.name === record.holder || one.serial === serial);
      if (isTarget && !keyPins.has(record.keyPin)) denied.append(record);
    }
    return records.map(({ holder }) => holder);
  } catch (error) {
    printNotes([
      `no CA was told of this denial: ${messageOf(error)}`,
      '  keep the CA from renewing the stolen key, for example with: stockade-certs revoke user:NAME',
    ]);
    return [];
  }
};
