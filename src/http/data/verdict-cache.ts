// Verdicts of the guard by statement text, for one state of the schema: a change of the schema
// drops them all. Two generations bound the memory: what was not asked for while one filled up is
// gone. A verdict on a write that follows from how many rows tables have is judged again after some
// entries, or each time.
import type { Verdict } from '#command/verdict.ts';
import { verdictCharactersMax, verdictsMax, verdictTextCharactersMax } from '#http/front-limits.ts';

/** Entries behind which a verdict that holds for a while is judged again. */
const entriesMax = 1000;

/** Columns and tables that a remembered write reads. */
const namesMax = 100;

/** How far a verdict may be remembered, by the applied index; undefined: not at all. */
const lastIndexOf = (
  verdict: Verdict,
  appliedIndex: number,
  readsCost: boolean,
): number | undefined => {
  if (verdict.kind === 'refused' && verdict.ofRequest === true) return undefined;
  // The table may be emptied next.
  if (verdict.kind === 'refused' && verdict.code === 'statement_too_expensive') return appliedIndex;
  if (verdict.kind !== 'allowed' || verdict.holds === 'always') return Number.POSITIVE_INFINITY;
  if (verdict.access === 'read' && !readsCost) return Number.POSITIVE_INFINITY;
  return verdict.holds === 'once' ? undefined : appliedIndex + entriesMax;
};

interface Known {
  readonly verdict: Verdict;
  readonly lastIndex: number;
}

/** A bounded memory of verdicts. */
export class VerdictCache {
  #schemaIndex = 0;
  #young = new Map<string, Known>();
  #old = new Map<string, Known>();
  #youngCharacters = 0;
  readonly #readsCost: boolean;

  /** @param readsCost they go into the log, where no deadline ends them */
  constructor(readsCost = false) {
    this.#readsCost = readsCost;
  }

  /** The schema that the verdicts hold for: index of the last command that changed it. */
  get schemaIndex(): number {
    return this.#schemaIndex;
  }

  /** Drops everything when the schema is known to be newer. */
  advance(schemaIndex: number): void {
    if (schemaIndex <= this.#schemaIndex) return;
    this.#schemaIndex = schemaIndex;
    this.#young.clear();
    this.#old.clear();
    this.#youngCharacters = 0;
  }

  /** `appliedIndex`: how far the database here has come. */
  get(text: string, appliedIndex: number): Verdict | undefined {
    const young = this.#young.get(text);
    const known = young ?? this.#old.get(text);
    if (known === undefined || known.lastIndex < appliedIndex) return undefined;
    if (young === undefined) this.#keep(text, known);
    return known.verdict;
  }

  /** Remembers a verdict for a schema; one for an older schema than the newest known is ignored. */
  set(schemaIndex: number, text: string, verdict: Verdict, appliedIndex: number): void {
    this.advance(schemaIndex);
    if (schemaIndex !== this.#schemaIndex || text.length > verdictTextCharactersMax) return;
    // Names of very many columns would be most of what is remembered.
    const moves = verdict.kind === 'allowed' ? verdict.moves : [];
    if (moves.reduce((sum, { from }) => sum + from.length, 0) > namesMax) return;
    const lastIndex = lastIndexOf(verdict, appliedIndex, this.#readsCost);
    if (lastIndex !== undefined) this.#keep(text, { verdict, lastIndex });
  }

  #keep(text: string, known: Known): void {
    this.#young.set(text, known);
    this.#youngCharacters += text.length;
    // Each generation may hold half of the bound.
    if (this.#young.size * 2 <= verdictsMax && this.#youngCharacters * 2 <= verdictCharactersMax) {
      return;
    }
    this.#old = this.#young;
    this.#young = new Map();
    this.#youngCharacters = 0;
  }
}
