// `stockade deny`: blocks a node, a certificate or all certificates of a user at once. The local
// node takes over leadership if necessary. No CA key is needed, but a local authority directory
// learns of the denial.

import { X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import { InvalidArgumentError } from '@commander-js/extra-typings';
import { closest } from 'fastest-levenshtein';
import { CodedError } from '#base/errors.ts';
import { type ClusterId, clusterIdFrom, isUserName } from '#base/identity/names.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { parseNodeName } from '#cli/options.ts';
import { targetCommand, withTargetNode } from '#cli/target.ts';
import { readCertificates } from '#config/data-directory/pem-files.ts';
import type { AdminDeny, DenialsInForce, DenyContext } from '#protocol/admin-rpc.ts';
import { type DeniedRecord, isUserDenial, removalMark, userDenialName } from '#protocol/member.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { certificateIdentityOf, keyPinOf, purpose } from '#security/tls/certificate.ts';
import { canonicalSerial, certificateIdOf } from '#security/tls/deny-list.ts';
import { userIdentityOf } from '#security/tls/peer-identity.ts';
import type { AdminClient } from './admin-client.ts';
import { denyKeys } from './deny-keys.ts';
import {
  acceptsUnnamed,
  describeCutoffs,
  describeOtherCredentials,
  describeUnconfirmed,
  describeUnnamed,
  formatCutoff,
  printNotes,
} from './revocation-report.ts';

/** Kept small, because every later configuration entry repeats the reason. */
const reasonBytesMax = 200;

type DenyTarget = AdminDeny['deny'][number];

/** What to deny, and what that leaves to its holder. */
interface Subject {
  readonly target: DenyTarget;
  readonly notes: readonly string[];
}

/** What the local node knows. */
interface Context extends Omit<DenyContext, 'users'> {
  readonly cluster: ClusterId;
  readonly users: readonly UserEntry[];
}

const readContext = async (node: AdminClient['node']): Promise<Context> => {
  const { cluster } = await node.status();
  const known = await node.denyContext();
  return { ...known, users: JSON.parse(known.users), cluster: clusterIdFrom(cluster) };
};

const named = (name: string): DenyTarget => ({ name, serial: '', issuer: '' });

const isNode = (target: DenyTarget): boolean =>
  target.keyPin !== undefined || (target.name !== '' && !isUserDenial(target));

const parseUser = (text: string): string => {
  if (isUserName(text)) return text;
  throw new InvalidArgumentError(
    'A user name has 1 to 64 letters, digits and the characters . _ @ -',
  );
};

const parseSerial = (text: string): string => {
  const serial = canonicalSerial(text);
  if (/^[0-9A-F]{1,40}$/.test(serial)) return serial;
  throw new InvalidArgumentError(
    'A serial number is hexadecimal; `stockade-certs inspect FILE` shows it.',
  );
};

/** Commander would keep only the last value of an option, and leave the others undenied. */
const repeatable =
  (parse: (text: string) => string) =>
  (text: string, earlier?: readonly string[]): readonly string[] => [
    ...(earlier ?? []),
    parse(text),
  ];

/** A name that no user has may be that of a removed user, so it is accepted. */
const userSubject = (name: string, context: Context): Subject => {
  const user = context.users.find(({ username }) => username === name);
  const others = user === undefined ? [] : describeOtherCredentials(user, 'certificates');
  const notes = [...describeUnnamed([name], context), ...others];
  return { target: named(userDenialName(name)), notes };
};

const onlyThisOne =
  'only this certificate is denied, and its holder may have others, such as a renewed one';

const serialSubject = (serial: string): Subject => ({
  target: { name: '', serial, issuer: '' },
  notes: [`${onlyThisOne}, a password or a token. See: stockade deny --user NAME`],
});

/** Rejects certificates that no port accepts: denying them would give false assurance. */
const certificateSubject = (path: string, context: Context): Subject => {
  const { cluster, certificateUser, users } = context;
  const certificate = new X509Certificate(readCertificates(path, systemFiles));
  const target = { name: '', ...certificateIdOf(certificate) };
  const client = userIdentityOf(certificate, { sessionReused: false }, cluster, certificateUser);
  if (client.kind === 'user') {
    const user = users.find(({ username }) => username === client.name);
    const others = describeOtherCredentials(user ?? { username: client.name, perms: [] });
    return { target, notes: [onlyThisOne, ...others] };
  }
  // A certificate that names no user here is still worth denying: it can pass `http.verifyClient`,
  // and a node with another `http.certificateUser` may find a user in it.
  if (client.kind === 'unnamed')
    return {
      target,
      notes: [
        `${onlyThisOne}. It names no user on this node, so its holder's password or token still works`,
      ],
    };
  const peer = certificateIdentityOf(certificate, [purpose.clientAuth]);
  if (peer.kind === 'node' && peer.cluster === cluster) {
    const notes = [`${onlyThisOne}. To block the node: stockade deny ${peer.name}`];
    return { target: { ...target, keyPin: keyPinOf(certificate) }, notes };
  }
  const noEffectError = (problem: string, hint: string): CodedError =>
    new CodedError('certificate_invalid', `${path} ${problem}: denying it would have no effect`, {
      hint,
    });
  if (peer.kind !== 'refused') {
    throw noEffectError(
      `belongs to another cluster, ${peer.cluster}`,
      `This one is ${cluster}; see \`stockade-certs inspect\`.`,
    );
  }
  throw peer.reason === 'certificate_authority'
    ? noEffectError(
        'is the certificate of an authority',
        'Deny what it signed, or replace it: stockade rotate-ca',
      )
    : noEffectError(
        'names no node and no user',
        "Name the certificate of a node's peer port (peer.crt) or of a user.",
      );
};

const parseReason = (reason: string): string => {
  if (Buffer.byteLength(reason) <= reasonBytesMax && /^[^\p{Cc}]*$/u.test(reason)) return reason;
  throw new CodedError('usage', `a reason is one line of at most ${reasonBytesMax} bytes`);
};

const describeTarget = ({ name, serial }: DenyTarget): string =>
  name === '' ? `certificate ${serial}` : name;

const formatOutcome = (
  target: DenyTarget,
  denied: readonly DeniedRecord[],
  context: Context,
): string => {
  const which = acceptsUnnamed(context) ? 'only the certificates that name' : 'the certificates of';
  const entry = denied.find((denial) => isUserDenial(denial) && denial.name === target.name);
  return entry === undefined
    ? `${describeTarget(target)} is denied: its connections are closed and refused until \`stockade deny --lift\``
    : `${which} ${target.name} from before ${formatCutoff(entry)} are denied: their connections are closed and refused`;
};

const formatDenial = (denial: DeniedRecord): string =>
  [describeTarget(denial), new Date(denial.deniedMs).toISOString(), denial.reason]
    .join('  ')
    .trimEnd();

/** Where a denial falls short: the members that lack it, and the entries that made room for it. */
const describeLimits = (
  targets: readonly DenyTarget[],
  before: readonly DeniedRecord[],
  { denied, unconfirmed }: DenialsInForce,
): readonly string[] => {
  const isIn = (list: readonly DenyTarget[], { name }: DenyTarget): boolean =>
    list.some((other) => other.name === name);
  const entries = denied.filter((denial) => isUserDenial(denial) && isIn(targets, denial));
  return [
    ...describeCutoffs(entries),
    ...describeUnconfirmed(unconfirmed),
    ...before
      .filter((denial) => denial.issuer === removalMark && !isIn(denied, denial))
      .map(
        ({ name }) =>
          `warning: the list is full, so the entry of the removed ${name} was dropped. Its certificates log in again if a user has that name`,
      ),
  ];
};

const printLines = (lines: readonly string[]): void => {
  process.stdout.write(lines.map((line) => `${line}\n`).join(''));
};

const denySubjects = async (
  node: AdminClient['node'],
  context: Context,
  subjects: readonly Subject[],
  reason: string,
): Promise<void> => {
  const targets = subjects.map(({ target }) => target);
  const denied = await node.deny({ deny: targets, lift: [], reason });
  // A denied node is disconnected, and so can confirm nothing.
  const inForce = targets.every(isNode) ? { denied, unconfirmed: [] } : await node.confirmDenials();
  printLines(targets.map((target) => formatOutcome(target, denied, context)));
  printNotes([
    ...subjects.flatMap(({ notes }) => notes),
    ...describeLimits(targets, context.denied, inForce),
  ]);
};

/** @throws CodedError `not_found` if the name is probably mistyped, and so locks out no thief */
const requireKnownUser = (name: string, context: Context, holders: readonly string[]): void => {
  const present = context.users.map(({ username }) => username);
  // Only the entry of a removal proves that a user once existed. One from `stockade deny` may come
  // from the same typing mistake.
  const removed = context.denied.filter(({ issuer }) => issuer === removalMark);
  const earlier = [...holders, ...removed.map((denial) => denial.name)];
  if (present.includes(name) || earlier.includes(userDenialName(name))) return;
  throw new CodedError('not_found', `there is no user ${name}, so no present user is locked out`, {
    hint: `Did you mean ${closest(name, present)}? If ${name} was removed earlier, its certificates are now denied.`,
  });
};

export const denyCommand = targetCommand('deny')
  .description('block a node, or the certificates of a user, immediately')
  .argument('[NAME...]', 'the nodes')
  .option(
    '--user <NAME>',
    'all certificates that a user has been issued so far',
    repeatable(parseUser),
  )
  .option('--serial <HEX>', 'only the certificate with this serial number', repeatable(parseSerial))
  .option('--certificate <FILE>', 'only the certificate in this file', repeatable(resolve))
  .option(
    '--reason <TEXT>',
    'recorded in the deny list and reported to the denied party',
    parseReason,
  )
  .option('--lift', 'remove the entry from the deny list')
  .option('--list', 'show the deny list')
  .addHelpText('after', '\nExample: stockade deny --user app --reason "laptop stolen"')
  .action(async (names, options) => {
    const { user = [], serial = [], certificate = [], reason = '', lift, list = false } = options;
    const nodes = names.map(parseNodeName);
    if (([nodes, user, serial, certificate].flat().length === 0) !== list) {
      throw new CodedError('usage', 'name the nodes, the user or the certificate to deny', {
        hint: 'For example: stockade deny n3, or --user NAME, --serial HEX or --certificate FILE; --list alone shows the list',
      });
    }
    await withTargetNode(options, async (node) => {
      if (list)
        return printLines((await node.deny({ deny: [], lift: [], reason })).map(formatDenial));
      const context = await readContext(node);
      const subjects = [
        ...nodes.map((name) => ({ target: named(name), notes: [] })),
        ...user.map((name) => userSubject(name, context)),
        ...serial.map(serialSubject),
        ...certificate.map((path) => certificateSubject(path, context)),
      ];
      const targets = subjects.map(({ target }) => target);
      if (lift) {
        await node.deny({ deny: [], lift: targets, reason });
        return printLines(targets.map((target) => `${describeTarget(target)} is no longer denied`));
      }
      await denySubjects(node, context, subjects, reason);
      const holders = targets.every(isNode) ? [] : await denyKeys(options, targets);
      for (const name of user) requireKnownUser(name, context, holders);
    });
  });
