// The guard: says of each text whether it may run, what it touches and what it is, before any
// engine with data sees it. Tokens first, then a prepare on the twin under the authorizer. What
// cannot be judged is refused.

import { AddedRows } from '#command/added-rows.ts';
import type { Allowed, Verdict } from '#command/verdict.ts';
import { judgeAlikeOnce } from './constant-rows.ts';
import { withStrings } from './double-quoted.ts';
import { commandedIndexes } from './index-commands.ts';
import { joined, nothing, withOwnGrowth } from './joined-verdicts.ts';
import { endless, type JudgedCost, type KnownOfPiece } from './judge-cost.ts';
import { type Origin, trySchema } from './judge-schema.ts';
import { mayFail } from './may-fail.ts';
import { MovedValues } from './moved-values.ts';
import { folded, quoted } from './names.ts';
import { onlyInQueries, readsEverything } from './pragma-list.ts';
import { type Reached, reachOf } from './reach-of.ts';
import type { JudgeRequest } from './reader.ts';
import { failed, refuseCost, refused, tooExpensive } from './refused-verdicts.ts';
import { readingSteps, SchemaMeter } from './schema-meter.ts';
import type { SchemaObject } from './schema-objects.ts';
import { addedExpressions, selectedText } from './schema-rules.ts';
import type { Refusal } from './statement-class.ts';
import {
  newSchemaIndex,
  type Piece,
  type StatementText,
  takeApart,
  takeSentApart,
  touchesSchema,
} from './statement-text.ts';
import { keywordOf, nameOf } from './tokenizer.ts';
import { type BrokenObject, Twin, twinErrorFrom } from './twin.ts';
import { takesUnordered } from './unordered-limit.ts';
import { unseenChecks } from './unseen-checks.ts';

/** Copies of views and common tables in one write: some 50 ms to prepare at worst. */
const expansionsMax = 500;

/** Turns that a PRAGMA counts for: it lists the schema, or some hundred functions. */
const pragmaSteps = 1000;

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
    case 'connection':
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

/** Whether nodes prepare a query of its own, or will where the view is used. */
const preparesQuery = ({ access, verb, text, tokens }: Piece): boolean =>
  access === 'write' ||
  (verb === 'CREATE' && ['TABLE', 'VIEW'].includes(keywordOf(text, tokens[1])));

/** What holds for all statements of a request. */
interface Setting {
  readonly heavy: boolean;
  /** The request has one statement only. */
  readonly alone: boolean;
  readonly doubleQuotedStrings: boolean;
  /** The twin with foreign keys, where they hold. */
  readonly enforcing: Twin | undefined;
  /** Undefined with `heavy`. */
  readonly meter: SchemaMeter | undefined;
}

/** In lower case; `pragma_` and it name the table that gives the same rows. */
const pragmaNameOf = ({ text, tokens }: Piece): string => {
  const at = tokens.findIndex((token) => keywordOf(text, token) === 'PRAGMA');
  const qualified = tokens[at + 2]?.kind === 'dot';
  return nameOf(text, tokens[at + (qualified ? 3 : 1)]);
};

/** What a read is besides when it looks at what PRAGMAs show, as a statement or as tables. */
const looksOf = (reads: readonly string[]): Partial<Allowed> => {
  const names = reads.map(folded);
  return {
    onlyInQueries: names.some(onlyInQueries),
    ...(names.some(readsEverything) ? { cost: 'unbounded' } : {}),
  };
};

/** Rules go by tokens: SQLite must not read a text in another way, as it does a vertical tab. */
const refuseMisread = ({ tokens, access, parameters, text }: Piece): Refusal | undefined => {
  if (tokens.some(({ kind }) => kind === 'illegal')) {
    return { reason: 'the text holds a character that is no part of SQL', hint: 'remove it' };
  }
  const isVirtual = access === 'schema' && keywordOf(text, tokens[1]) === 'VIRTUAL';
  if (!isVirtual || parameters.length === 0) return undefined;
  return { reason: 'a virtual table takes no parameters', hint: 'write its arguments out' };
};

const analyzes = ({ verb, explained }: Piece): boolean => verb === 'ANALYZE' && !explained;

/** Its effect on the plans of later statements would depend on where a batch ends. */
const analyzeAlone: Refusal = {
  reason: 'ANALYZE changes how other statements run',
  hint: 'send it as the only statement of a request',
};

/** Statements that make room: the only ones a disk that is nearly full still takes. */
const freeingVerbs: ReadonlySet<string> = new Set(['DELETE', 'DROP']);

/** What is known of the statements that a guard judges. */
export interface GuardOptions {
  /** Left out: `request`. */
  readonly origin?: Origin;
  /** The cluster enforces them. */
  readonly foreignKeys?: boolean;
}

const atLeastLarge = <Judged extends JudgedCost>(judged: Judged): Judged =>
  judged.cost === 'small' ? { ...judged, cost: 'large' } : judged;

/** A guard of one schema. */
export class Guard {
  /** Without foreign keys: these work for everybody, so what they reach is no matter of rules. */
  readonly #twin = new Twin(false);
  /** With them: the triggers that they fire must be bounded, and equal on all nodes, too. */
  readonly #enforcing: Twin | undefined;
  readonly #broken: BrokenObject | undefined;
  readonly #costOf: JudgeCost;
  readonly #origin: Origin;
  readonly #schema: readonly SchemaObject[];

  constructor(schema: readonly SchemaObject[], costOf: JudgeCost, options: GuardOptions = {}) {
    this.#costOf = costOf;
    this.#schema = schema;
    this.#origin = options.origin ?? 'request';
    // In a file an object may be older than the virtual table that reserves its name.
    this.#broken = this.#twin.load(schema, this.#origin === 'request');
    this.#enforcing = options.foreignKeys === true ? new Twin(true) : undefined;
    this.#enforcing?.load(schema, true);
  }

  /** Verdicts in the order of the texts; schema statements are in force for those behind them. */
  judge(request: JudgeRequest): readonly Verdict[] {
    const texts = request.texts.map(takeSentApart);
    const broken = this.#broken;
    if (broken !== undefined) return texts.map((text) => this.#judgeDrop(text, broken, request));
    const alone = texts.flatMap(({ pieces }) => pieces).length === 1;
    const { heavy = false, doubleQuotedStrings = false } = request;
    const enforcing = request.withoutForeignKeys === true ? undefined : this.#enforcing;
    const meter = heavy ? undefined : new SchemaMeter(() => this.#twin.objects());
    const setting = { heavy, alone, doubleQuotedStrings, enforcing, meter };
    const judge = (text: StatementText): Verdict => {
      const verdict = meter?.refusal ?? this.#judgeOrRefuse(text, setting);
      return meter?.ended(verdict, text.pieces) ?? verdict;
    };
    return this.#trying(
      () => judgeAlikeOnce(texts, judge, (piece) => (enforcing ?? this.#twin).explain(piece)),
      () => false,
    );
  }

  close(): void {
    this.#twin.close();
    this.#enforcing?.close();
  }

  #trying<Result>(work: () => Result, stays: (result: Result) => boolean): Result {
    return this.#twin.trying(() => this.#enforcing?.trying(work, stays) ?? work(), stays);
  }

  /** The one thing to be done with a schema that cannot be judged: to drop what is wrong. */
  #judgeDrop({ pieces }: StatementText, broken: BrokenObject, { heavy }: JudgeRequest): Verdict {
    const [piece, ...others] = pieces;
    const dropped = piece?.verb === 'DROP' && !piece.explained && others.length === 0;
    if (!dropped || nameOf(piece.text, piece.tokens.at(-1)) !== folded(broken.name)) {
      const reason = `the schema holds what cannot be judged: ${broken.name}: ${broken.error}`;
      return refused({ reason, hint: 'DROP it, in a request of its own' });
    }
    const twin = { changed: false, explain: () => [], tableAt: this.#twin.tableAt };
    const known = { twin, tables: [], walksIndex: false };
    const { cost } = this.#costOf(piece, known);
    const expensive = heavy === true ? undefined : refuseCost(piece, cost);
    return expensive ?? { ...nothing, access: 'schema', writes: [broken.name], cost };
  }

  /** What SQLite says to a question of the guard itself is no reason to end a reader. */
  #judgeOrRefuse(text: StatementText, setting: Setting): Verdict {
    try {
      if (!text.pieces.some(touchesSchema)) return this.#judgeText(text, setting);
      // Nothing of a text runs unless all of it is allowed: those behind it must not see a part.
      return this.#trying(
        () => this.#judgeText(text, setting),
        ({ kind }) => kind === 'allowed',
      );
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
    const added = new AddedRows();
    for (const piece of pieces) {
      const { verdict, instead } = this.#judgeWithStrings(piece, setting);
      if (verdict.kind !== 'allowed') return verdict;
      setting.meter?.count(piece);
      if (setting.meter?.refusal !== undefined) return setting.meter.refusal;
      all = joined(all, added.run(verdict) ? atLeastLarge(verdict) : verdict);
      changed ||= instead !== undefined;
      texts.push(instead ?? piece.text);
    }
    return changed ? { ...all, instead: texts.join('; ') } : all;
  }

  /** Judges a statement; one that fails for a string in double quotes with single ones. */
  #judgeWithStrings(piece: Piece, setting: Setting): PieceVerdict {
    const verdict = this.#judgePiece(piece, setting);
    if (analyzes(piece)) return { verdict, instead: `${piece.text}; ${newSchemaIndex}` };
    if (verdict.kind !== 'error' || !setting.doubleQuotedStrings) return asItIs(verdict);
    const instead = withStrings(piece, verdict.message, (text) => this.#twin.errorOf(text));
    const [rewritten, ...others] = instead === undefined ? [] : takeApart(instead).pieces;
    if (rewritten === undefined || others.length > 0) return asItIs(verdict);
    return { verdict: this.#judgePiece(rewritten, setting), instead };
  }

  #judgePiece(piece: Piece, setting: Setting): Verdict {
    if (piece.refusal !== undefined) return refused(piece.refusal);
    const access = accessOf(piece);
    if (analyzes(piece) && !setting.alone) return { ...refused(analyzeAlone), ofRequest: true };
    // The allow-list has judged it by its name; preparing it anywhere would run it.
    if (piece.verb === 'PRAGMA') {
      const reads = [`pragma_${pragmaNameOf(piece)}`];
      return { ...nothing, returnsRows: true, steps: pragmaSteps, reads, ...looksOf(reads) };
    }
    // Every node would have to prepare it, whoever may wait for it.
    if (
      this.#origin === 'request' &&
      preparesQuery(piece) &&
      this.#twin.expansion().of(piece) > expansionsMax
    ) {
      const reason = `this expands to more than ${expansionsMax} views`;
      return tooExpensive(reason, 'name fewer of them, or keep what they show in a table');
    }
    const commanded = commandedIndexes(piece, this.#twin.isFullText);
    if (commanded.refusal !== undefined && this.#origin !== 'image') {
      return refused(commanded.refusal);
    }
    const moved = new MovedValues(piece.text);
    const reached = reachOf(this.#twin, piece, commanded.walked, (report) => moved.see(report));
    const { prepared, reach } = reached;
    if (prepared.kind === 'refused') return refused(prepared.refusal);
    if (prepared.kind === 'error') return failed(prepared.message);
    if (access === undefined) {
      return refused({ reason: 'this kind of statement is not known', hint: 'leave it out' });
    }
    const misread = this.#origin === 'image' ? undefined : refuseMisread(piece);
    if (misread !== undefined) return refused(misread);
    const twin = (access === 'read' ? undefined : setting.enforcing) ?? this.#twin;
    const whole = twin === this.#twin ? reached : reachOf(twin, piece, commanded.walked);
    if (whole.prepared.kind === 'error') return failed(whole.prepared.message);
    if (whole.prepared.kind === 'refused') return refused(whole.prepared.refusal);
    const judged = this.#judgeCost(piece, twin, whole, commanded.walked);
    const { growth = 0, statements = 1, scans = [], ...cost } = judged;
    const expensive = setting.heavy ? undefined : refuseCost(piece, cost.cost);
    if (expensive !== undefined) return expensive;
    const reads = this.#readsOf(reached);
    const verdict: Allowed = {
      kind: 'allowed',
      access,
      returnsRows: prepared.columns.length > 0,
      parameters: piece.parameters.length,
      reads,
      writes: [...reach.writes],
      ...cost,
      steps: cost.steps + (access === 'write' ? this.#stepsIfFailing(piece) : 0),
      touches: growth > 0 && moved.touches ? statements : 0,
      moves: access === 'read' ? [] : moved.moves(growth, this.#twin),
      // What an INSERT's foreign keys look at gives it no rows.
      scans:
        piece.verb === 'INSERT'
          ? scans.filter((name) => reads.some((read) => folded(read) === name))
          : scans,
      fills: selectedText(piece) ? [...reach.writes].map(folded) : [...whole.reach.fills],
      frees: !piece.explained && freeingVerbs.has(piece.verb),
      unordered: access !== 'read' && this.#takesUnordered(piece),
      onlyInQueries: false,
      ...(access === 'read' ? looksOf(reads) : {}),
      ...(access === 'read' && reach.varies && mayFail(piece, reads)
        ? { onlyInQueries: true }
        : {}),
    };
    return piece.access === 'schema'
      ? this.#judgeSchema(piece, verdict, setting)
      : withOwnGrowth(verdict);
  }

  #judgeCost(
    piece: Piece,
    twin: Twin,
    { reach, hidesWork }: Reached,
    walksIndex: boolean,
  ): JudgedCost {
    if (reach.recursive) return endless;
    const { showsPaths } = reach;
    const tables = [...reach.reads, ...reach.bare, ...reach.writes];
    const planOf = () => this.#twin.planOf(piece);
    const unseen = unseenChecks(twin, piece, reach);
    const known = { twin, tables, planOf, walksIndex, unseen, showsPaths };
    const judged = this.#costOf(piece, known);
    return hidesWork ? atLeastLarge(judged) : judged;
  }

  /** Behind a failure that may have set a full-text index the writer reads all its schema anew. */
  #stepsIfFailing({ text }: Piece): number {
    if (this.#twin.virtualTables().size === 0) return 0;
    const objects = this.#twin.changed ? this.#twin.objects() : this.#schema;
    const texts = [text, ...objects.flatMap(({ type, sql }) => (type === 'trigger' ? [sql] : []))];
    return texts.some((one) => /\brank\b/i.test(one)) ? readingSteps(objects) : 0;
  }

  /** A view takes no rows by itself: the write that uses it would have to say in which order. */
  #takesUnordered(piece: Piece): boolean {
    const isView = piece.tokens.some((token) => keywordOf(piece.text, token) === 'VIEW');
    return (
      !isView && takesUnordered(piece, (table, columns) => this.#twin.isUnique(table, columns))
    );
  }

  /** A name that was read without a column and is no table stands for a subquery. */
  #readsOf({ reach: { reads, bare }, contents }: Reached): readonly string[] {
    const tables = [...bare].filter(
      (name) => !reads.has(name) && (/^(?:sqlite|pragma)_/i.test(name) || this.#twin.has(name)),
    );
    return [...new Set([...reads, ...tables, ...contents])];
  }

  #judgeSchema(piece: Piece, verdict: Allowed, { heavy, enforcing }: Setting): Verdict {
    const stopped = trySchema(this.#twin, piece, this.#origin);
    if (stopped !== undefined) return stopped;
    const error = enforcing?.apply(selectedText(piece)?.emptied ?? piece.text);
    if (error !== undefined) return failed(error);
    return (heavy ? undefined : this.#refuseAdded(piece, verdict.writes)) ?? verdict;
  }

  /** A check is computed for all rows at once, a generated column whenever a file is checked. */
  #refuseAdded(piece: Piece, tables: readonly string[]): Verdict | undefined {
    const added = addedExpressions(piece).join(', ');
    const [query] = takeApart(added && `SELECT ${added} FROM ${quoted(tables[0] ?? '')}`).pieces;
    // For as many rows as a new table at least; a column by itself is computed for none now.
    const checks = piece.tokens.some((token) => keywordOf(piece.text, token) === 'CHECK');
    const tableAt = (root: number) => {
      const was = checks ? this.#twin.tableAt(root).was : '';
      return { name: '', was, isSame: false };
    };
    const twin = { changed: true, explain: (one: Piece) => this.#twin.explain(one), tableAt };
    const known = { twin, tables, walksIndex: false };
    if (query === undefined || this.#costOf(query, known).cost === 'small') return undefined;
    return tooExpensive('the expression may take long, or make large values, for each row');
  }
}
