// What a load refuses in a schema that SQLite accepts, because the application would later fail on
// it. The sender can allow each kind. See db/load/objections.ts for how they are found.
import { CodedError } from '#base/errors.ts';

/** The values of `?allow` and `--allow`. */
export const objectionKinds = ['broken-keys', 'python-patterns'] as const;

export type ObjectionKind = (typeof objectionKinds)[number];

/** The findings of one kind. There is at least one. */
export interface Objection {
  readonly kind: ObjectionKind;
  readonly findings: readonly string[];
}

/** For a database that Django's own backend for SQLite has made. */
export const djangoAdvice =
  'To move a Django project in, run manage.py copydata (docs/guides/django.md#moving-a-project-in).';

const advice: Readonly<Record<ObjectionKind, string>> = {
  'broken-keys':
    'Every insert into a table with such a key fails. Create the parent table or a unique index on its columns, or rebuild the child table without the key.',
  'python-patterns': `Django ran such a pattern in Python, so it would now accept or refuse other texts. ${djangoAdvice}`,
};

const shownFindingsMax = 20;
const findingCharactersMax = 300;

const listFindings = ({ findings }: Objection): string => {
  const shown = findings
    .slice(0, shownFindingsMax)
    .map((text) => text.slice(0, findingCharactersMax).toWellFormed());
  const others = findings.length - shown.length;
  return `${shown.join('; ')}${others > 0 ? `; and ${others} more` : ''}`;
};

/** The warning of a load that has gone on in spite of an objection. */
export const describeObjection = (objection: Objection): string =>
  `${listFindings(objection)}. ${advice[objection.kind]}`;

/** @throws CodedError `bad_request` unless all objections are allowed */
export const requireAllowed = (
  objections: readonly Objection[],
  allowed: readonly ObjectionKind[],
): void => {
  const refused = objections.filter(({ kind }) => !allowed.includes(kind));
  if (refused.length === 0) return;
  const remedies = refused.map(({ kind }) => advice[kind]).join(' ');
  const kinds = objections.map(({ kind }) => kind).join();
  throw new CodedError(
    'bad_request',
    `the load is refused: ${refused.map(listFindings).join('; ')}`,
    {
      hint: `Nothing was changed. ${remedies} To load it anyway, pass --allow ${kinds} (?allow=${kinds}).`,
      applied: 'no',
    },
  );
};

/** The kinds in a comma-separated list. @throws CodedError `bad_request` for any other word */
export const objectionKindsFrom = (list: string): readonly ObjectionKind[] =>
  list.split(',').map((word) => {
    const kind = objectionKinds.find((one) => one === word.trim());
    if (kind !== undefined) return kind;
    throw new CodedError('bad_request', `allow must be a list of ${objectionKinds.join(', ')}`);
  });
