// `stockade deny`: blocks a node or a certificate immediately. The local node takes over leadership
// if necessary. No CA key is needed.

import { X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import { InvalidArgumentError } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import type { ClusterId } from '#base/identity/names.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { parseNodeName } from '#cli/options.ts';
import { dataDirectoryOf, findTarget, targetCommand } from '#cli/target.ts';
import { readDirectoryIdentity, readPublicText } from '#config/data-directory/node-files.ts';
import type { AdminDeny } from '#protocol/admin-rpc.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { certificateIdentityOf, keyPinOf, purpose } from '#security/tls/certificate.ts';
import { canonicalSerial, certificateIdOf } from '#security/tls/deny-list.ts';
import { withLocalNode } from './admin-client.ts';

/** Kept small, because every later configuration entry repeats the reason. */
const reasonBytesMax = 200;

type DenyTarget = AdminDeny['deny'][number];

const nodeTarget = (argument: string): DenyTarget => ({
  name: parseNodeName(argument),
  serial: '',
  issuer: '',
});

const serialTarget = (text: string): DenyTarget => {
  const serial = canonicalSerial(text);
  if (/^[0-9A-F]{1,40}$/.test(serial)) return { name: '', serial, issuer: '' };
  throw new InvalidArgumentError(
    'A serial number is hexadecimal; `stockade-certs inspect FILE` shows it.',
  );
};

const certificateTarget = (path: string, data: string): DenyTarget => {
  const { cluster } = readDirectoryIdentity(data, systemFiles);
  const text = readPublicText(path, systemFiles);
  try {
    return toDenyTarget(new X509Certificate(text), path, cluster);
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    throw new CodedError('certificate_invalid', `${path} holds no certificate`, { cause });
  }
};

/** Rejects certificates that cannot authenticate here: denying them would give false assurance. */
const toDenyTarget = (
  certificate: X509Certificate,
  path: string,
  cluster: ClusterId,
): DenyTarget => {
  const noEffectError = (problem: string, hint: string): CodedError =>
    new CodedError('certificate_invalid', `${path} ${problem}: denying it would have no effect`, {
      hint,
    });
  const identity = certificateIdentityOf(certificate, [purpose.clientAuth]);
  if (identity.kind === 'refused') {
    const isAuthority = identity.reason === 'certificate_authority';
    throw noEffectError(
      isAuthority ? 'is the certificate of an authority' : 'names no node and no user',
      isAuthority
        ? 'Deny what it signed, or replace it: stockade rotate-ca'
        : "Name the certificate of a node's peer port (peer.crt) or of a user.",
    );
  }
  if (identity.cluster !== cluster) {
    throw noEffectError(
      `belongs to another cluster, ${identity.cluster}`,
      `This one is ${cluster}; see \`stockade-certs inspect\`.`,
    );
  }
  const pin = identity.kind === 'node' ? { keyPin: keyPinOf(certificate) } : {};
  return { name: '', ...certificateIdOf(certificate), ...pin };
};

const parseReason = (reason: string): string => {
  if (Buffer.byteLength(reason) <= reasonBytesMax && /^[^\p{Cc}]*$/u.test(reason)) return reason;
  throw new CodedError('usage', `a reason is one line of at most ${reasonBytesMax} bytes`);
};

const describeTarget = ({ name, serial }: DenyTarget): string =>
  name === '' ? `certificate ${serial}` : name;

const formatOutcome = (target: DenyTarget, lifted: boolean): string =>
  lifted
    ? `${describeTarget(target)} is no longer denied`
    : `${describeTarget(target)} is denied: its connections are closed and refused until \`stockade deny --lift\``;

const formatDenial = (denial: DeniedRecord): string =>
  [describeTarget(denial), new Date(denial.deniedMs).toISOString(), denial.reason]
    .join('  ')
    .trimEnd();

export const denyCommand = targetCommand('deny')
  .description('block a node or a certificate immediately')
  .argument('[NAME...]', 'the nodes')
  .option(
    '--serial <HEX>',
    'the serial number of one certificate, of a node or a user',
    serialTarget,
  )
  .option('--certificate <FILE>', 'a certificate file, identified by serial number and issuer')
  .option(
    '--reason <TEXT>',
    'recorded in the deny list and reported to the denied party',
    parseReason,
  )
  .option('--lift', 'remove the entry from the deny list')
  .option('--list', 'show the deny list')
  .addHelpText('after', '\nExample: stockade deny n3 --reason "disk stolen"')
  .action(async (names, options) => {
    const { serial, certificate, reason = '', lift = false, list = false } = options;
    const data = await dataDirectoryOf(findTarget(options));
    const targets = names.map(nodeTarget);
    if (serial !== undefined) targets.push(serial);
    if (certificate !== undefined) targets.push(certificateTarget(resolve(certificate), data));
    if ((targets.length === 0) !== list) {
      throw new CodedError('usage', 'name the nodes or the certificate to deny', {
        hint: 'For example: stockade deny n3, or --serial HEX, or --certificate FILE; --list alone shows the list',
      });
    }
    const denyList = await withLocalNode(data, (node) =>
      node.deny({
        deny: lift ? [] : targets,
        lift: lift ? targets : [],
        reason,
      }),
    );
    const lines = list
      ? denyList.map(formatDenial)
      : targets.map((target) => formatOutcome(target, lift));
    process.stdout.write(lines.map((line) => `${line}\n`).join(''));
  });
