// Selects archived writes by their time, origin and text, for `history` and `undo`.
import type { Segment } from '#backup/store/object-names.ts';
import { invariant } from '#base/invariant.ts';
import { type AddressRange, inRanges, parseAddressRange } from '#base/io/addresses.ts';
import { type ArchivedStatement, type ArchivedWrite, describeValue } from './history.ts';

/** A statement matches if it meets all conditions that are given. */
export interface WriteConditions {
  /** Inclusive, in milliseconds since the Unix epoch. */
  readonly since?: number | undefined;
  readonly until?: number | undefined;
  readonly user?: string | undefined;
  /** See `WriteOrigin.credentialId`. */
  readonly token?: string | undefined;
  /** A valid address or CIDR range. */
  readonly address?: string | undefined;
  /** Part of the SQL or of a value, in any case. */
  readonly text?: string | undefined;
}

export class WriteFilter {
  /** The writes so far that might have matched, had their origin been recorded. */
  untraced = 0;
  readonly #conditions: WriteConditions;
  readonly #range: AddressRange | undefined;

  constructor(conditions: WriteConditions) {
    const { address } = conditions;
    const range = address === undefined ? undefined : parseAddressRange(address);
    invariant(typeof range !== 'string', 'the address of a filter is valid');
    this.#conditions = conditions;
    this.#range = range;
  }

  /** Whether a segment may have a matching write. */
  overlaps({ fromMs, toMs }: Pick<Segment, 'fromMs' | 'toMs'>): boolean {
    const { since = 0, until = Number.POSITIVE_INFINITY } = this.#conditions;
    return toMs >= since && fromMs <= until;
  }

  /** The statements of a write that match. */
  select({ timeMs, user, statements }: ArchivedWrite): readonly ArchivedStatement[] {
    const { user: wantedUser = user, token, address } = this.#conditions;
    if (user !== wantedUser || !this.overlaps({ fromMs: timeMs, toMs: timeMs })) return [];
    const lacksOrigin = user !== '' && statements.some((one) => one.clientAddress === undefined);
    if (lacksOrigin && (token ?? address) !== undefined) this.untraced += 1;
    return statements.filter((statement) => this.matches(statement));
  }

  /** Checks the conditions in which the statements of one write can differ. */
  matches(statement: ArchivedStatement): boolean {
    const { credentialId = '', clientAddress = '' } = statement;
    const { token = credentialId, text = '' } = this.#conditions;
    return (
      token.toLowerCase() === credentialId.toLowerCase() &&
      (this.#range === undefined || inRanges(clientAddress, [this.#range])) &&
      contains(statement, text)
    );
  }
}

const contains = ({ sql, positional, named }: ArchivedStatement, text: string): boolean => {
  if (text === '') return true;
  // Most literals have become parameters, but the user knows the statement as it was sent.
  const literals = positional.map(describeValue).values();
  const sent = sql.replaceAll('?', () => literals.next().value ?? '?');
  return [sql, sent, ...positional, ...named.map(([, value]) => value)].some((value) =>
    searchable(typeof value === 'string' ? value : describeValue(value)).includes(searchable(text)),
  );
};

/** A statement is found by the text that is printed, which has no line breaks. */
const searchable = (text: string): string => text.replaceAll(/\s+/g, ' ').toLowerCase();
