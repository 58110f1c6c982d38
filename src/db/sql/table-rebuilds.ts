// Finds the DROP TABLE statements of a script that belong to a rebuild: the script gives the name
// of the dropped table to another one. With foreign keys on, such a DROP deletes the child rows,
// and nothing looks wrong afterwards.
//
// Two kinds of script do not count. The writer notices a rebuild within one transaction by itself
// (db/writer/dropped-parents.ts). And a reset, which drops several tables and creates them again
// without having copied rows, may be about to drop the children too.
import { keywordOf, nameOf, tokensOf } from './tokenizer.ts';

/** `transaction` counts the BEGINs so far, and is 0 outside a transaction. */
interface Place {
  readonly at: number;
  readonly transaction: number;
}

interface Drop extends Place {
  readonly name: string;
  /** The name that the table had before the script renamed it, and where that happened. */
  readonly former: (Place & { readonly name: string }) | undefined;
  readonly followsCopy: boolean;
}

/** Enough for `CREATE VIRTUAL TABLE IF NOT EXISTS main.name`. */
const leadingTokens = 9;

/** Takes the statements of a script one by one, so that its caller can pause between them. */
export class RebuildFinder {
  readonly #drops: Drop[] = [];
  /** The last statement that gave a name to a table. All names are in lower case. */
  readonly #namings = new Map<string, Place & { readonly isRename: boolean }>();
  readonly #formerNames = new Map<string, Drop['former']>();
  #statements = 0;
  #begins: number;
  #isInTransaction: boolean;
  #hasCopied = false;

  /** @param isInTransaction at the start of the script */
  constructor(isInTransaction: boolean) {
    this.#isInTransaction = isInTransaction;
    this.#begins = Number(isInTransaction);
  }

  add(text: string): void {
    const place = { at: this.#statements++, transaction: this.#isInTransaction ? this.#begins : 0 };
    const tokens = tokensOf(text, leadingTokens);
    const words = tokens.map((token) => keywordOf(text, token));
    const [verb = ''] = words;
    if (verb === 'BEGIN') this.#begins += 1;
    if (/^(?:BEGIN|COMMIT|END|ROLLBACK)$/.test(verb) && !words.includes('TO'))
      this.#isInTransaction = verb === 'BEGIN';
    const [head] =
      /^(?:CREATE|DROP|ALTER) (?:\w+ )??TABLE(?: IF(?: NOT)? EXISTS)?(?= )/.exec(words.join(' ')) ??
      [];
    if (head !== undefined || /^(?:INSERT|REPLACE|WITH)$/.test(verb))
      this.#hasCopied ||= /\bSELECT\b/i.test(text) && /\bFROM\b/i.test(text);
    if (head === undefined) return;

    let at = head.split(' ').length;
    if (tokens[at + 1]?.kind === 'dot') at += 2;
    const name = nameOf(text, tokens[at]);
    const former = this.#formerNames.get(name);
    if (verb === 'CREATE') this.#namings.set(name, { ...place, isRename: false });
    else if (verb === 'DROP')
      this.#drops.push({ ...place, name, former, followsCopy: this.#hasCopied });
    else if (words[at + 1] === 'RENAME' && words[at + 2] === 'TO') {
      const newName = nameOf(text, tokens[at + 3]);
      this.#namings.set(newName, { ...place, isRename: true });
      this.#formerNames.set(newName, former ?? { ...place, name });
    }
  }

  /** The positions of the DROP statements of rebuilds, counted from 0. */
  get positions(): readonly number[] {
    return this.#drops
      .filter((drop) => this.#isReplaced(drop, drop) || this.#isReplaced(drop, drop.former))
      .map(({ at }) => at);
  }

  /** Whether another table takes the name that the dropped one gave up at `vacated`. */
  #isReplaced(drop: Drop, vacated: Drop['former']): boolean {
    const naming = vacated && this.#namings.get(vacated.name);
    if (vacated === undefined || naming === undefined || naming.at < vacated.at) return false;
    const isOneTransaction = [vacated, naming].every(
      ({ transaction }) => transaction !== 0 && transaction === drop.transaction,
    );
    const isReset = !naming.isRename && !drop.followsCopy && this.#drops.length > 1;
    return !isOneTransaction && !isReset;
  }
}
