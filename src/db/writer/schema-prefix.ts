// What the authorizer must replay on the committed schema to see that of an open transaction.
// While this is empty, the transaction's statements are authorized from the cache.
import { quoteName } from '#db/sql/names.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';

/** A savepoint of the user, and the `length` that the prefix had when it was set. */
interface Savepoint {
  readonly name: string | undefined;
  readonly prefixLength: number;
}

const isPragma = ({ access }: ParsedStatement): boolean => access === 'connection';

export class SchemaPrefix {
  /** The DDL and the request-scoped pragmas that are in effect, in order. */
  readonly #statements: ParsedStatement[] = [];

  get length(): number {
    return this.#statements.length;
  }

  add(statement: ParsedStatement): void {
    this.#statements.push(statement);
  }

  /** Forgets the DDL since the prefix had this length. A rollback does not undo pragmas. */
  rollBackTo(length: number): void {
    for (const statement of this.#statements.splice(length))
      if (isPragma(statement)) this.#statements.push(statement);
  }

  /**
   * The statements, with the open savepoints among them. Those before the first DDL are left out:
   * the authorizer takes any savepoint that it does not know to be one of them (request-state.ts).
   */
  textsWith(savepoints: readonly Savepoint[]): readonly string[] {
    const firstChange = this.#statements.findIndex((statement) => !isPragma(statement));
    if (firstChange < 0) return this.#statements.map(({ text }) => text);
    const byPosition = Map.groupBy(savepoints, ({ prefixLength }) => prefixLength);
    return this.#statements.flatMap(({ text }, at) => {
      const following = at < firstChange ? [] : (byPosition.get(at + 1) ?? []);
      return [text, ...following.map(({ name = '' }) => `SAVEPOINT ${quoteName(name)}`)];
    });
  }
}
