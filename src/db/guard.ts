// The guard: says of each text whether it may run, what it touches and what it is, before any
// engine with data sees it. Tokens first, then a prepare on the twin under the authorizer. What
// cannot be judged is refused.

import type { Allowed, Verdict } from '#command/verdict.ts';
import { withStrings } from './double-quoted.ts';
import { commandedIndexes } from './index-commands.ts';
import { joined, nothing, withOwnGrowth } from './joined-verdicts.ts';
import { endless, type JudgedCost, type KnownOfPiece } from './judge-cost.ts';
import { Reach } from './judge-reports.ts';
import { MovedValues } from './moved-values.ts';
import { onlyInQueries, readsEverything } from './pragma-list.ts';
import type { JudgeRequest } from './reader.ts';
import { failed, refuseCost, refused, tooExpensive } from './refused-verdicts.ts';
import {
  refuseHiding,
  refuseSchemaText,
  refuseTruthColumn,
  repeatedName,
  selectedText,
} from './schema-rules.ts';
import type { Refusal } from './statement-class.ts';
import { type Piece, type StatementText, takeApart, takeSentApart } from './statement-text.ts';
import { keywordOf, nameOf } from './tokenizer.ts';
import { type BrokenObject, type Report, type SchemaObject, Twin, twinErrorFrom } from './twin.ts';
import { takesUnordered } from './unordered-limit.ts';

/** Copies of views and common tables in one write: some 50 ms to prepare at worst. */
const expansionsMax = 500;

/** A statement's verdict, and its text where that is not the one that was sent. */
interface PieceVerdict {
  readonly verdict: Verdict;
  readonly instead: string | undefined;
}

const asItIs = (verdict: Verdict): PieceVerdict => ({ verdict, instead: undefined });

const accessOf = (piece: Piece): Allowed['access'] | undefined => {
  switch (piece.access) {
    case 'read':
      return 'read';
    case 'write':
      return 'write';
    case 'schema':
    case 'maintenance':
      return 'schema';
    case 'unknown':
      return undefined;
  }
};

/** Says what a statement may cost. */
export type JudgeCost = (piece: Piece, known: KnownOfPiece) => JudgedCost;

/** Whether nodes prepare a query of its own; to judge CREATE VIEW its query is prepared, too. */
const preparesQuery = ({ access, verb, text, tokens }: Piece): boolean =>
  access === 'write' ||
  (verb === 'CREATE' && ['TABLE', 'VIEW'].includes(keywordOf(text, tokens[1])));

/** What holds for all statements of a request. */
interface Setting {
  readonly heavy: boolean;
  /** The request has one statement only. */
  readonly alone: boolean;
  readonly doubleQuotedStrings: boolean;
}

/** In lower case; `pragma_` and it name the table that gives the same rows. */
const pragmaNameOf = ({ text, tokens }: Piece): string => {
  const at = tokens.findIndex((token) => keywordOf(text, token) === 'PRAGMA');
  const qualified = tokens[at + 2]?.kind === 'dot';
  return nameOf(text, tokens[at + (qualified ? 3 : 1)]);
};

/** What a read is besides when it looks at what PRAGMAs show, as a statement or as tables. */
const looksOf = (reads: readonly string[]): Partial<Allowed> => {
  const names = reads.map((name) => name.toLowerCase());
  return {
    onlyInQueries: names.some(onlyInQueries),
    ...(names.some(readsEverything) ? { cost: 'unbounded' } : {}),
  };
};

/** Its effect on the plans of later statements would depend on where a batch ends. */
const analyzeAlone: Refusal = {
  reason: 'ANALYZE changes how other statements run',
  hint: 'send it as the only statement of a request',
};

const strayReference = (table: string): Refusal => ({
  reason: `a foreign key would refer to ${table}, which is no table of users`,
  hint: 'refer to an ordinary table',
});

/** Whether a name may stand for a virtual table, or what that keeps, behind this statement. */
const becomesVirtual = ({ text, tokens }: Piece): boolean =>
  tokens.some((token) => ['VIRTUAL', 'RENAME'].includes(keywordOf(text, token)));

/** Statements that make room: the only ones a disk that is nearly full still takes. */
const freeingVerbs: ReadonlySet<string> = new Set(['DELETE', 'DROP']);

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** A guard of one schema. */
export class Guard {
  readonly #twin = new Twin();
  readonly #broken: BrokenObject | undefined;
  readonly #costOf: JudgeCost;
  readonly #standing: boolean;

  /** @param standing what is judged is in use: versions before let users make some things more */
  constructor(schema: readonly SchemaObject[], costOf: JudgeCost, standing = false) {
    this.#costOf = costOf;
    this.#standing = standing;
    this.#broken = this.#twin.load(schema);
  }

  /** Verdicts in the order of the texts; schema statements are in force for those behind them. */
  judge(request: JudgeRequest): readonly Verdict[] {
    const texts = request.texts.map(takeSentApart);
    const broken = this.#broken;
    if (broken !== undefined) return texts.map((text) => this.#judgeDrop(text, broken, request));
    const alone = texts.flatMap(({ pieces }) => pieces).length === 1;
    const { heavy = false, doubleQuotedStrings = false } = request;
    const setting = { heavy, alone, doubleQuotedStrings };
    return this.#twin.undoing(() => texts.map((text) => this.#judgeOrRefuse(text, setting)));
  }

  close(): void {
    this.#twin.close();
  }

  /** The one thing to be done with a schema that cannot be judged: to drop what is wrong. */
  #judgeDrop({ pieces }: StatementText, broken: BrokenObject, { heavy }: JudgeRequest): Verdict {
    const [piece, ...others] = pieces;
    const dropped = piece?.verb === 'DROP' && !piece.explained && others.length === 0;
    if (!dropped || nameOf(piece.text, piece.tokens.at(-1)) !== broken.name.toLowerCase()) {
      const reason = `the schema holds what cannot be judged: ${broken.name}: ${broken.error}`;
      return refused({ reason, hint: 'DROP it, in a request of its own' });
    }
    const known = { onTwin: () => [], tables: [], walksIndex: false };
    const { cost } = this.#costOf(piece, known);
    const expensive = heavy === true ? undefined : refuseCost(piece, cost);
    return expensive ?? { ...nothing, access: 'schema', writes: [broken.name], cost };
  }

  /** What SQLite says to a question of the guard itself is no reason to end a reader. */
  #judgeOrRefuse(text: StatementText, setting: Setting): Verdict {
    try {
      return this.#judgeText(text, setting);
    } catch (thrown) {
      const message = twinErrorFrom(thrown);
      if (message === undefined) throw thrown;
      return refused({
        reason: `it cannot be judged: ${message}`,
        hint: 'put the schema in order',
      });
    }
  }

  #judgeText({ pieces, refusal }: StatementText, setting: Setting): Verdict {
    if (refusal !== undefined) return refused(refusal);
    let all: Allowed = nothing;
    let changed = false;
    const texts: string[] = [];
    for (const piece of pieces) {
      const { verdict, instead } = this.#judgeWithStrings(piece, setting);
      if (verdict.kind !== 'allowed') return verdict;
      all = joined(all, verdict);
      changed ||= instead !== undefined;
      texts.push(instead ?? piece.text);
    }
    return changed ? { ...all, instead: texts.join('; ') } : all;
  }

  /** Judges a statement; one that fails for a string in double quotes with single ones. */
  #judgeWithStrings(piece: Piece, setting: Setting): PieceVerdict {
    const verdict = this.#judgePiece(piece, setting);
    if (verdict.kind !== 'error' || !setting.doubleQuotedStrings) return asItIs(verdict);
    const instead = withStrings(piece, verdict.message, (text) => this.#errorOf(text));
    const [rewritten, ...others] = instead === undefined ? [] : takeApart(instead).pieces;
    if (rewritten === undefined || others.length > 0) return asItIs(verdict);
    return { verdict: this.#judgePiece(rewritten, setting), instead };
  }

  /** What it may reach does not matter here: the text that prepares is judged by itself. */
  #errorOf(text: string): string | undefined {
    const prepared = this.#twin.prepare(text, () => undefined);
    return prepared.kind === 'error' ? prepared.message : undefined;
  }

  #judgePiece(piece: Piece, setting: Setting): Verdict {
    if (piece.refusal !== undefined) return refused(piece.refusal);
    const access = accessOf(piece);
    if (piece.verb === 'ANALYZE' && !piece.explained && !setting.alone) {
      return refused(analyzeAlone);
    }
    // The allow-list has judged it by its name; preparing it anywhere would run it.
    if (piece.verb === 'PRAGMA') {
      const reads = [`pragma_${pragmaNameOf(piece)}`];
      return { ...nothing, returnsRows: true, reads, ...looksOf(reads) };
    }
    // Every node would have to prepare it, whoever may wait for it.
    if (preparesQuery(piece) && this.#twin.expansion().of(piece) > expansionsMax) {
      const reason = `this expands to more than ${expansionsMax} views`;
      return tooExpensive(reason, 'name fewer of them, or keep what they show in a table');
    }
    const commanded = commandedIndexes(piece, this.#twin.isFullText);
    if (commanded.refusal !== undefined && !this.#standing) return refused(commanded.refusal);
    const reach = new Reach(piece, this.#readsShadow(piece));
    const moved = new MovedValues(piece.text);
    const prepared = this.#twin.prepare(piece.text, (report) => {
      moved.see(report);
      return reach.judge(report);
    });
    if (prepared.kind === 'refused') return refused(prepared.refusal);
    if (prepared.kind === 'error') return failed(prepared.message);
    if (access === undefined) {
      return refused({ reason: 'this kind of statement is not known', hint: 'leave it out' });
    }
    const judged: JudgedCost = reach.recursive
      ? endless
      : this.#costOf(piece, {
          onTwin: () => this.#twin.explain(piece),
          tables: [...reach.reads, ...reach.bare, ...reach.writes],
          walksIndex: commanded.walked,
          checksRows: reach.checksRows,
          showsPaths: reach.showsPaths,
        });
    const { growth = 0, statements = 1, ...cost } = judged;
    if (!setting.heavy) {
      const expensive = refuseCost(piece, cost.cost);
      if (expensive !== undefined) return expensive;
    }
    const reads = this.#readsOf(reach);
    const verdict: Allowed = {
      kind: 'allowed',
      access,
      returnsRows: prepared.columns.length > 0,
      parameters: piece.parameters.length,
      reads,
      writes: [...reach.writes],
      ...cost,
      touches: growth > 0 && moved.touches ? statements : 0,
      moves: access === 'read' ? [] : moved.moves(growth, this.#twin),
      frees: !piece.explained && freeingVerbs.has(piece.verb),
      unordered: access !== 'read' && this.#takesUnordered(piece),
      onlyInQueries: false,
      ...(access === 'read' ? looksOf(reads) : {}),
    };
    return piece.access === 'schema' ? this.#judgeSchema(piece, verdict) : withOwnGrowth(verdict);
  }

  /**
   * A virtual table reads its own shadow tables, too; the statement does when it names one, or goes
   * through a view or a trigger that does.
   */
  #readsShadow({ access, text, tokens }: Piece): (report: Report) => boolean {
    if (access === 'read') return () => false;
    const shadows = this.#twin.shadowTables();
    return ({ first, through }) => {
      const name = (first ?? '').toLowerCase();
      if (!shadows.has(name)) return false;
      return through !== null || tokens.some((token) => nameOf(text, token) === name);
    };
  }

  /** A view takes no rows by itself: the write that uses it would have to say in which order. */
  #takesUnordered(piece: Piece): boolean {
    const isView = piece.tokens.some((token) => keywordOf(piece.text, token) === 'VIEW');
    return (
      !isView && takesUnordered(piece, (table, columns) => this.#twin.isUnique(table, columns))
    );
  }

  /** A name that was read without a column and is no table stands for a subquery. */
  #readsOf({ reads, bare, writes }: Reach): readonly string[] {
    const tables = [...bare].filter(
      (name) => !reads.has(name) && (/^(?:sqlite|pragma)_/i.test(name) || this.#twin.has(name)),
    );
    const found = [...reads, ...tables];
    if (this.#twin.contentTables().size === 0) return found;
    // Commands of an index (`rebuild`) read, too.
    return [...new Set([...found, ...this.#contentOf([...found, ...writes])])];
  }

  /** What full-text indexes among `tables` show of other tables, views taken apart. */
  #contentOf(tables: readonly string[]): readonly string[] {
    return tables.flatMap((table) => {
      const content = this.#twin.contentTables().get(table.toLowerCase());
      if (content === undefined) return [];
      const text = `SELECT * FROM ${quoted(content)}`;
      const reach = new Reach({ access: 'read', verb: 'SELECT' });
      this.#twin.prepare(text, (report) => reach.judge(report));
      return [content, ...reach.reads, ...reach.bare];
    });
  }

  #judgeSchema(piece: Piece, verdict: Allowed): Verdict {
    const refusal = refuseSchemaText(piece);
    if (refusal !== undefined) return refused(refusal);
    const selected = selectedText(piece);
    const repeated =
      selected?.namesColumns === true ? this.#repeatedName(selected.select) : undefined;
    if (repeated !== undefined && !this.#standing) {
      const reason = `the column name ${repeated} occurs twice`;
      return refused({ reason, hint: 'give each column a name of its own with AS' });
    }
    const fill = selected?.fillsTable === true ? this.#judgeFill(selected.select) : undefined;
    if (fill !== undefined) return refused(fill);
    const makesVirtual = becomesVirtual(piece);
    const tables = makesVirtual ? this.#twin.tables() : [];
    const before = makesVirtual ? this.#twin.strayReferences().length : 0;
    const error = this.#twin.apply(selected?.emptied ?? piece.text);
    if (error !== undefined) return failed(error);
    if (this.#standing) return verdict;
    const later =
      refuseHiding(piece, (name) => this.#twin.has(name)) ??
      refuseTruthColumn(piece) ??
      this.#unopenable(piece) ??
      this.#strayReference(piece) ??
      this.#unreadable(piece, verdict) ??
      (makesVirtual ? (this.#taken(tables) ?? this.#misused(before)) : undefined);
    return later === undefined ? verdict : refused(later);
  }

  #strayReference({ text, tokens }: Piece): Refusal | undefined {
    const parent = tokens
      .filter((_token, at) => keywordOf(text, tokens[at - 1]) === 'REFERENCES')
      .map((token) => nameOf(text, token))
      .find((name) => name.startsWith('sqlite_') || this.#twin.shadowTables().has(name));
    return parent === undefined ? undefined : strayReference(parent);
  }

  /** A full-text index with the name of one of its columns cannot even be dropped. */
  #unopenable({ text, tokens }: Piece): Refusal | undefined {
    const name = tokens.at(-1);
    const renames = keywordOf(text, tokens.at(-3)) === 'RENAME';
    if (!renames || !this.#twin.isFullText(nameOf(text, name))) return undefined;
    const reason = this.#errorOf(`SELECT * FROM ${text.slice(name?.start)}`);
    return reason ? { reason, hint: 'use a name that none of its columns has' } : undefined;
  }

  /** Columns made of columns that were added before may be too much for whoever reads them all. */
  #unreadable({ text, tokens }: Piece, { writes }: Allowed): Refusal | undefined {
    if (!tokens.some((token) => keywordOf(text, token) === 'ADD')) return undefined;
    const reason = writes
      .map((table) => this.#errorOf(`SELECT * FROM ${quoted(table)}`))
      .find(Boolean);
    if (reason === undefined) return undefined;
    return { reason: `its table could not be read: ${reason}`, hint: 'take fewer steps' };
  }

  /** A virtual table takes the names that it would have for its own tables, made or not. */
  #taken(tables: readonly string[]): Refusal | undefined {
    const taken = tables.find((table) => this.#twin.shadowTables().has(table));
    if (taken === undefined) return undefined;
    const reason = `the table ${taken} would belong to the virtual table`;
    return { reason, hint: 'give one of them another name' };
  }

  /** What refers to a table, or inserts into it, may have been made before it became virtual. */
  #misused(referencesBefore: number): Refusal | undefined {
    const references = this.#twin.strayReferences();
    if (references.length > referencesBefore) return strayReference(references.at(-1) ?? '');
    return this.#twin
      .triggers()
      .flatMap((trigger) => takeApart(trigger).pieces)
      .map((piece) => commandedIndexes(piece, this.#twin.isFullText).refusal)
      .find((refusal) => refusal !== undefined);
  }

  /** What CREATE TABLE AS stores is judged as what INSERT does. */
  #judgeFill(select: string): Refusal | undefined {
    const pieces = takeApart(select).pieces.map((piece) => ({
      ...piece,
      access: 'write' as const,
    }));
    for (const piece of pieces) {
      const reach = new Reach(piece, this.#readsShadow(piece));
      const prepared = this.#twin.prepare(select, (report) => reach.judge(report));
      if (prepared.kind === 'refused') return prepared.refusal;
    }
    return undefined;
  }

  /** A view may name tables that do not exist yet: nothing is known of its columns then. */
  #repeatedName(select: string): string | undefined {
    const prepared = this.#twin.prepare(select, () => undefined);
    return prepared.kind === 'prepared' ? repeatedName(prepared.columns) : undefined;
  }
}
