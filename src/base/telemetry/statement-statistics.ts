// Totals by user and statement, in bounded memory. A user with ever-different statements displaces
// only its own cheapest ones, and what is displaced still counts, as `otherStatements`.

export interface Totals {
  calls: number;
  errors: number;
  /** Returned or changed. */
  rows: number;
  totalMs: number;
  longestMs: number;
  /** The part of `totalMs` for which the writer was held. */
  writerMs: number;
}

export interface StatementTotals extends Totals {
  readonly user: string;
  /** Without literals, or one of the texts below. */
  readonly text: string;
}

/** These are comments, which no redacted statement has. */
export const otherStatements = '-- other statements';
export const idleInTransaction = '-- idle in transaction';
export const expiredAfter = (statement: string): string =>
  `-- transaction expired after: ${statement}`;

/** Not a valid user name. */
const otherUsers = '(other users)';

/** A longer statement is truncated, and ends with an ellipsis. */
export const statementCharactersMax = 4000;

export const statisticsBytesMax = 8 * 1024 * 1024;
export const userStatisticsBytesMax = 1024 * 1024;
const usersMax = 1000;

/** A list has the costliest statements within these bounds, and one entry for the rest. */
export const listedStatementsMax = 2000;
const listedCharactersMax = 512 * 1024;

/** An upper bound for an entry in V8's heap. */
const bytesOf = (text: string): number => 320 + 2 * text.length;

const emptyTotals = (user: string, text: string): StatementTotals => ({
  user,
  text,
  calls: 0,
  errors: 0,
  rows: 0,
  totalMs: 0,
  longestMs: 0,
  writerMs: 0,
});

const addTo = (sum: Totals, part: Omit<Totals, 'writerMs'>, writerMs: number): void => {
  sum.calls += part.calls;
  sum.errors += part.errors;
  sum.rows += part.rows;
  sum.totalMs += part.totalMs;
  sum.longestMs = Math.max(sum.longestMs, part.longestMs);
  sum.writerMs += writerMs;
};

const costliestFirst = (left: Totals, right: Totals): number => right.totalMs - left.totalMs;

interface UserStatistics {
  readonly statements: Map<string, StatementTotals>;
  readonly others: StatementTotals;
  /** Of `statements`. */
  bytes: number;
}

/** The statistics of one process. */
export class StatementStatistics {
  readonly #users = new Map<string, UserStatistics>();
  #bytes = 0;

  /** An upper bound for the memory of the statements. */
  get bytes(): number {
    return this.#bytes;
  }

  /** @param text is retained, so it must not be a slice of a larger string */
  add(user: string, text: string, cost: Omit<Totals, 'writerMs'>, writerMs: number): void {
    const own = this.#users.get(user) ?? this.#addUser(user);
    const totals = own.statements.get(text) ?? this.#addStatement(own, text);
    addTo(totals, cost, writerMs);
  }

  /** See {@link sumStatistics}. */
  list(): StatementTotals[] {
    return sumStatistics(
      Array.from(this.#users.values(), ({ statements, others }) => [
        ...statements.values(),
        ...(others.calls > 0 ? [others] : []),
      ]),
    );
  }

  reset(): void {
    this.#users.clear();
    this.#bytes = 0;
  }

  #addUser(name: string): UserStatistics {
    const user = this.#users.size < usersMax ? name : otherUsers;
    const own = this.#users.get(user) ?? {
      statements: new Map(),
      others: emptyTotals(user, otherStatements),
      bytes: 0,
    };
    this.#users.set(user, own);
    return own;
  }

  #addStatement(own: UserStatistics, text: string): StatementTotals {
    if (text === otherStatements) return own.others;
    const bytes = bytesOf(text);
    if (own.bytes + bytes > userStatisticsBytesMax) this.#halve(own);
    while (this.#bytes + bytes > statisticsBytesMax) {
      const users = [...this.#users.values()];
      this.#halve(users.reduce((largest, next) => (next.bytes > largest.bytes ? next : largest)));
    }
    const totals = emptyTotals(own.others.user, text);
    own.statements.set(text, totals);
    own.bytes += bytes;
    this.#bytes += bytes;
    return totals;
  }

  /** Frees so much at once that sorting is rare, and a new statement has time to accumulate. */
  #halve(own: UserStatistics): void {
    const keptBytes = own.bytes / 2;
    for (const totals of [...own.statements.values()].sort(costliestFirst).reverse()) {
      if (own.bytes <= keptBytes) return;
      own.statements.delete(totals.text);
      own.bytes -= bytesOf(totals.text);
      this.#bytes -= bytesOf(totals.text);
      addTo(own.others, totals, totals.writerMs);
    }
  }
}

/** Adds lists up by user and text. The result is bounded, and has the most total time first. */
export const sumStatistics = (
  lists: readonly (readonly Readonly<StatementTotals>[])[],
): StatementTotals[] => {
  const sums = new Map<string, StatementTotals>();
  for (const part of lists.flat()) {
    const key = `${part.user}\n${part.text}`;
    const sum = sums.get(key) ?? emptyTotals(part.user, part.text);
    addTo(sum, part, part.writerMs);
    sums.set(key, sum);
  }
  const restKey = `${otherUsers}\n${otherStatements}`;
  const rest = sums.get(restKey) ?? emptyTotals(otherUsers, otherStatements);
  sums.delete(restKey);
  const listed: StatementTotals[] = [];
  let characters = 0;
  for (const sum of [...sums.values()].sort(costliestFirst)) {
    characters += sum.user.length + sum.text.length;
    if (listed.length < listedStatementsMax && characters <= listedCharactersMax) listed.push(sum);
    else addTo(rest, sum, sum.writerMs);
  }
  return rest.calls > 0 ? [...listed, rest] : listed;
};
