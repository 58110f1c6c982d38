// What a command that revokes a credential reports: what is locked out, and what is not.

import type { DenyContext, UsersChanged } from '#protocol/admin-rpc.ts';
import { type DeniedRecord, userDenialName } from '#protocol/member.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { signerFrom } from '#security/auth/jwt/signer.ts';
import { firstValidMsOf } from '#security/tls/deny-list.ts';

/** A change can concern thousands of users. */
const namesMax = 20;

export const formatNames = (names: readonly string[]): string =>
  names.slice(0, namesMax).join(', ') +
  (names.length > namesMax ? ` and ${names.length - namesMax} more` : '');

/** The ways in which a user can still log in, each with the command that ends it. */
export const describeOtherCredentials = (
  { username: name, password, tokens = [], signers = [] }: UserEntry,
  revoked?: 'password' | 'certificates',
): readonly string[] => {
  const hasPassword = revoked !== 'password' && typeof password === 'string';
  const lines = [
    ...(hasPassword ? [`the password: stockade user passwd ${name}`] : []),
    ...tokens
      .filter(({ expires }) => Date.parse(expires) > Date.now())
      .map(({ id }) => `token ${id}: stockade user token revoke ${id}`),
    ...signers
      .map(signerFrom)
      .filter((signer) => typeof signer !== 'string')
      .map(({ id }) => `JSON Web Tokens of signer ${id}: stockade user signer revoke ${id}`),
    ...(revoked === 'certificates'
      ? []
      : [`client certificates, if any: stockade deny --user ${name}`]),
  ];
  if (lines.length === 0) return [`${name} has no password, token or signer`];
  return [
    `these still log in as ${name}, until you revoke them too:`,
    ...lines.map((line) => `  ${line}`),
  ];
};

/** The time from which the certificates of a user with this entry are accepted. */
export const formatCutoff = (denial: DeniedRecord): string =>
  new Date(firstValidMsOf(denial)).toISOString().replace('.000', '');

/** What to know about the cutoffs of users' entries that were just made. */
export const describeCutoffs = (entries: readonly DeniedRecord[]): readonly string[] => {
  if (entries.length === 0) return [];
  const aheadMs = Math.max(...entries.map(firstValidMsOf)) - Date.now();
  return [
    "the cutoff applies to a certificate's notBefore, which its CA's clock sets:",
    '  a replacement from stockade-certs works at once; give it a new key',
    '  a replacement that another CA backdates to before the cutoff is refused',
    '  a later certificate logs in, so stop the renewals of a thief at its CA, and then repeat: stockade deny --user NAME',
    ...(aheadMs > 0
      ? [
          `warning: the cutoff is ${Math.ceil(aheadMs / 1000)} s ahead of this machine's clock, so issue a replacement only then; check the clocks of the voters`,
        ]
      : []),
  ];
};

export const describeUnconfirmed = (names: readonly string[]): readonly string[] =>
  names.length === 0
    ? []
    : [
        `warning: not confirmed by ${names.join(', ')}: a node enforces the change once it has caught up`,
      ];

/** Warns that a later user of the same name would get the certificates of these. */
export const describeUnrevoked = (users: readonly string[], cause: string): readonly string[] =>
  users.length === 0
    ? []
    : [
        `warning: client certificates of ${formatNames(users)} are not revoked, because ${cause}. They would log in as a new user of the same name. To prevent that: stockade deny --user NAME`,
      ];

type ClientTrust = Pick<DenyContext, 'trustsOtherCa' | 'certificateUser'>;

/** Whether the node accepts certificates that name no user, and so escape a user's entry. */
export const acceptsUnnamed = ({ trustsOtherCa, certificateUser }: ClientTrust): boolean =>
  trustsOtherCa && certificateUser === undefined;

/** For users that were denied or removed, if a certificate of theirs may name no user. */
export const describeUnnamed = (users: readonly string[], trust: ClientTrust): readonly string[] =>
  users.length === 0 || !acceptsUnnamed(trust)
    ? []
    : [
        `warning: a certificate from your own CA is NOT denied, and still passes: without http.certificateUser it names no user, unless it has a Stockade URI. Deny each one of ${formatNames(users)}: stockade deny --certificate FILE, or --serial HEX`,
      ];

/** For users that a change has added, but whose names are on the deny list. */
export const describeDeniedNames = (
  added: readonly string[],
  denied: readonly DeniedRecord[],
): readonly string[] => {
  const deniedNames = new Set(denied.map(({ name }) => name));
  const users = added.filter((user) => deniedNames.has(userDenialName(user)));
  if (users.length === 0) return [];
  return [
    `note: earlier client certificates of ${formatNames(users)} stay denied, as after any removal or denial. New ones work. If the old ones were not stolen: stockade deny --lift --user ${users.length === 1 ? users[0] : 'NAME'}`,
  ];
};

/** What became of the certificates of replicated users that a change has removed. */
export const describeRemoval = (
  removal: NonNullable<UsersChanged['removal']>,
): readonly string[] => {
  const { removed, deniedBefore, denied } = removal;
  const earlierMs = new Map(deniedBefore.map(({ name, deniedMs }) => [name, deniedMs]));
  const renewed = new Map(
    denied
      .filter(({ name, deniedMs }) => deniedMs !== earlierMs.get(name))
      .map((denial) => [denial.name, denial]),
  );
  const entries = removed.flatMap((user) => renewed.get(userDenialName(user)) ?? []);
  const isRevoked = (user: string): boolean => renewed.has(userDenialName(user));
  const [first] = entries;
  return [
    ...(first === undefined
      ? []
      : [
          `client certificates of ${formatNames(removed.filter(isRevoked))} from before ${formatCutoff(first)} are denied`,
        ]),
    ...describeCutoffs(entries),
    ...describeUnrevoked(
      removed.filter((user) => !isRevoked(user)),
      'the deny list is full',
    ),
  ];
};

/** Writes lines to standard error. */
export const printNotes = (lines: readonly string[]): void => {
  process.stderr.write(lines.map((line) => `${line}\n`).join(''));
};
