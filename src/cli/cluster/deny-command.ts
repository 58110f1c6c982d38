// `stockade deny`: blocks a node or a certificate immediately. The local node takes over leadership
// if necessary. No CA key is needed.

import { X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import { type Command, type CommandInput, switchOption, textOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { readDirectoryIdentity, readPublicText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import type { ClusterId } from '#identity/names.ts';
import { systemFiles } from '#io/file-system.ts';
import { type AdminDeny, adminDeny } from '#ipc/admin-rpc.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { certificateIdentityOf, keyPinOf, purpose } from '#tls/certificate.ts';
import { canonicalSerial, certificateIdOf } from '#tls/deny-list.ts';
import { openAdminClient } from './admin-client.ts';
import { resolveDataDirectory } from './node-directory.ts';
import { dataOption, parseNodeName } from './options.ts';

/** Kept small, because every later configuration entry repeats the reason. */
const reasonBytesMax = 200;

type DenyTarget = AdminDeny['deny'][number];

const run = async (input: CommandInput): Promise<number> => {
  const data = resolveDataDirectory(input.text('data'));
  const targets = [
    ...input.args.map(nodeTarget),
    ...serialTargets(input),
    ...certificateTargets(input, data),
  ];
  const reason = parseReasonOption(input);
  if ((targets.length === 0) !== input.flag('list')) {
    throw new CodedError('usage', 'name the nodes or the certificate to deny', {
      hint: 'For example: stockade deny n3, or --serial HEX, or --certificate FILE; --list alone shows the list',
    });
  }
  const client = await openAdminClient(data);
  try {
    const lift = input.flag('lift');
    const denyList = await client.request(adminDeny, {
      deny: lift ? [] : targets,
      lift: lift ? targets : [],
      reason,
    });
    const lines = input.flag('list')
      ? denyList.map(formatDenial)
      : targets.map((target) => formatOutcome(target, lift));
    process.stdout.write(lines.map((line) => `${line}\n`).join(''));
    return exitCodes.done;
  } finally {
    client.close();
  }
};

const nodeTarget = (argument: string): DenyTarget => ({
  name: parseNodeName(argument),
  serial: '',
  issuer: '',
});

const serialTargets = (input: CommandInput): readonly DenyTarget[] => {
  if (!input.given('serial')) return [];
  const serial = canonicalSerial(input.text('serial'));
  if (/^[0-9A-F]{1,40}$/.test(serial)) return [{ name: '', serial, issuer: '' }];
  throw new CodedError('usage', `--serial is ${JSON.stringify(input.text('serial'))}`, {
    hint: 'A serial number is hexadecimal; `stockade-certs inspect FILE` shows it.',
  });
};

const certificateTargets = (input: CommandInput, data: string): readonly DenyTarget[] => {
  if (!input.given('certificate')) return [];
  const { cluster } = readDirectoryIdentity(data, systemFiles);
  const path = resolve(input.text('certificate'));
  const text = readPublicText(path, systemFiles);
  try {
    return [toDenyTarget(new X509Certificate(text), path, cluster)];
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
        ? 'Deny what it signed, or replace it: stockade-certs rotate'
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

const parseReasonOption = (input: CommandInput): string => {
  const reason = input.text('reason');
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

export const denyCommand: Command = {
  name: 'deny',
  summary: 'block a node or a certificate immediately',
  usage:
    'stockade deny NAME...|--serial HEX|--certificate FILE [--reason TEXT] [--lift] [--data DIR]',
  example: 'stockade deny n3 --reason "disk stolen"',
  takesSettings: false,
  options: [
    textOption('serial', 'HEX', 'the serial number of one certificate, of a node or a user'),
    textOption('certificate', 'FILE', 'a certificate file, identified by serial number and issuer'),
    textOption('reason', 'TEXT', 'recorded in the deny list and reported to the denied party'),
    switchOption('lift', 'remove the entry from the deny list'),
    switchOption('list', 'show the deny list'),
    dataOption,
  ],
  run,
};
