// Asks what the guard says of a request's statements: from memory when every text is known, else
// from a reader. A refusal of one statement refuses the request; nothing of it is done then.

import type { TableRules } from '#auth/principal.ts';
import { AddedRows } from '#command/added-rows.ts';
import type { Statement } from '#command/command.ts';
import type { SeenSchema } from '#command/seen-schema.ts';
import { StoredLengths } from '#command/stored-lengths.ts';
import type { Value } from '#command/value.ts';
import type { Allowed, Cost, Verdict } from '#command/verdict.ts';
import type { ErrorCode } from '#errors.ts';
import type { Backend, BackendRefusal, BackendVerdicts, StoredWork } from '#http/backend.ts';
import { type CodedAnswer, codedAnswer } from '#http/coded-answer.ts';
import { judgeDeadlineMs } from '#http/front-limits.ts';
import {
  amplifiedBytesMax,
  repeatedBytesMax,
  searchedPairsMax,
  stepsSmallMax,
  storedWritesMax,
} from '#limits.ts';
import { caught, type OnFault } from './guarded.ts';
import { onlyByItself } from './logged-texts.ts';
import { valuesInPlace } from './values-in-place.ts';
import { VerdictCache } from './verdict-cache.ts';

/** What holds for the statements of a request together. */
export type Judgement =
  | {
      readonly kind: 'judged';
      /** See SeenSchema. */
      readonly schemaIndex: number;
      readonly schemaStep: number;
      /** The farthest-reaching of the statements. */
      readonly access: 'read' | 'write' | 'schema';
      /** The costliest of the statements. */
      readonly cost: Cost;
      /** What writes that are small have to do with what is stored; nothing for others. */
      readonly stored: StoredWork;
      /** The `schemaWork` of all verdicts, milliseconds. */
      readonly schemaWorkMs: number;
      /** Writes that search nothing and work on one stored row at most: reads may wait for them. */
      readonly quick: boolean;
      /** All of them only make room. */
      readonly frees: boolean;
      /** Some statement takes rows by LIMIT in no fixed order. */
      readonly unordered: boolean;
      /** Some statement cannot be prepared; it gets an error entry in the results. */
      readonly faulty: boolean;
      /** Texts that only queries may run; see logged-texts.ts. */
      readonly looks: readonly number[];
      /** What may go into the log: texts that were not judged as they are, are replaced. */
      readonly texts: readonly string[];
      readonly statements: readonly Statement[];
    }
  | { readonly kind: 'refused'; readonly answer: CodedAnswer };

/** The texts of a request and the statements that use them. */
export interface Judged {
  readonly user: string;
  /** The tables that the user may reach; undefined: all. */
  readonly tables: TableRules | undefined;
  readonly requestId: string;
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
}

/** Judges the statements of requests, under one answer to `may they be without a bound?`. */
export class Judge {
  readonly #backend: Backend;
  readonly #unbounded: boolean;
  readonly #onFault: OnFault;
  #cache: VerdictCache;
  #generation = 0;
  /** Requests whose texts were all known, and those that were not. */
  hits = 0;
  misses = 0;

  constructor(backend: Backend, unbounded: boolean, onFault: OnFault) {
    this.#onFault = onFault;
    this.#backend = backend;
    this.#unbounded = unbounded;
    this.#cache = new VerdictCache(!unbounded);
  }

  /** What is remembered for an older schema than this does not hold any longer. */
  advance(schemaIndex: number): void {
    this.#cache.advance(schemaIndex);
  }

  /** Judges statements. `done` is called once, before this returns when every text is known. */
  judge(request: Judged, done: (judgement: Judgement) => void): void {
    const { generation, schemaIndex } = this.#backend.view;
    // What is being judged at this moment is remembered by the old one.
    if (generation !== this.#generation) this.#cache = new VerdictCache(!this.#unbounded);
    this.#generation = generation;
    const cache = this.#cache;
    cache.advance(schemaIndex);
    const known = knownVerdicts(cache, request.texts, this.#backend.view.appliedIndex);
    if (known !== undefined && !dependsOnOrder(known, request)) {
      this.hits += 1;
      done(judgementOf(cache, known, request, this.#unbounded));
      return;
    }
    this.misses += 1;
    this.#ask(request, request.texts, done, (reply) => {
      if (reply.kind === 'refused') {
        done({ kind: 'refused', answer: answerFor(reply) });
        return;
      }
      remember(cache, request.texts, reply, this.#backend.view.appliedIndex);
      if (!dependsOnOrder(reply.verdicts, request) || eachOnceInOrder(request)) {
        done(judgementOf(reply, reply.verdicts, request, this.#unbounded));
      } else this.#judgeInOrder(request, done);
    });
  }

  /**
   * A text that is used again behind a change of the schema may mean something else there (a
   * trigger has come into being), so it is judged once more at each of its places.
   */
  #judgeInOrder(request: Judged, done: (judgement: Judgement) => void): void {
    const texts = request.statements.map((statement) => request.texts[statement.text] ?? '');
    const statements = request.statements.map((statement, text) => ({ ...statement, text }));
    const inOrder = { ...request, texts, statements };
    this.#ask(request, texts, done, (reply) => {
      done(
        reply.kind === 'refused'
          ? { kind: 'refused', answer: answerFor(reply) }
          : judgementOf(reply, reply.verdicts, inOrder, this.#unbounded),
      );
    });
  }

  #ask(
    { user, requestId }: Judged,
    texts: readonly string[],
    done: (judgement: Judgement) => void,
    judged: (reply: BackendVerdicts | BackendRefusal) => void,
  ): void {
    const unbounded = this.#unbounded;
    const fail = (answer: CodedAnswer): void => {
      done({ kind: 'refused', answer: { ...answer, applied: 'no' } });
    };
    this.#backend.judge(
      { user, requestId, texts, unbounded, deadlineMs: judgeDeadlineMs },
      caught(this.#onFault, requestId, fail, judged),
    );
  }
}

const knownVerdicts = (
  cache: VerdictCache,
  texts: readonly string[],
  appliedIndex: number,
): readonly Verdict[] | undefined => {
  const verdicts: Verdict[] = [];
  for (const text of texts) {
    const verdict = cache.get(text, appliedIndex);
    if (verdict === undefined) return undefined;
    verdicts.push(verdict);
  }
  return verdicts;
};

const isSchemaChange = (verdict: Verdict): boolean =>
  verdict.kind === 'allowed' && verdict.access === 'schema';

/** Whether some statement comes behind one that changes the schema. */
const dependsOnOrder = (verdicts: readonly Verdict[], request: Judged): boolean =>
  request.statements.length > 1 && verdicts.some(isSchemaChange);

const eachOnceInOrder = (request: Judged): boolean =>
  request.statements.length === request.texts.length;

/** Verdicts amid a change of the schema, or behind one of the request, hold only for it. */
const remember = (
  cache: VerdictCache,
  texts: readonly string[],
  reply: BackendVerdicts,
  appliedIndex: number,
): void => {
  if ((reply.schemaStep ?? 0) !== 0) return;
  for (const [at, verdict] of reply.verdicts.entries()) {
    const text = texts[at];
    if (text !== undefined) cache.set(reply.schemaIndex, text, verdict, appliedIndex);
    if (isSchemaChange(verdict)) return;
  }
};

const costRank: Readonly<Record<Cost, number>> = { small: 0, large: 1, unbounded: 2 };

const judgementOf = (
  { schemaIndex, schemaStep = 0 }: SeenSchema,
  verdicts: readonly Verdict[],
  request: Judged,
  unbounded: boolean,
): Judgement => {
  let access: 'read' | 'write' | 'schema' = 'read';
  let cost: Cost = 'small';
  let texts: string[] | undefined;
  let faulty = false;
  let frees = true;
  let unordered = false;
  let schemaWorkMs = 0;
  const looks: number[] = [];
  for (const [at, verdict] of verdicts.entries()) {
    switch (verdict.kind) {
      case 'refused':
        return { kind: 'refused', answer: refusalOf(verdict) };
      case 'error':
        faulty = true;
        texts ??= [...request.texts];
        texts[at] = verdict.instead;
        break;
      case 'allowed': {
        // Verdicts say what is reached, not who may: one is remembered for all users together.
        const lacked = request.tables?.lackedBy(verdict);
        if (lacked !== undefined) return { kind: 'refused', answer: outsideOf(lacked) };
        if (verdict.instead !== undefined) {
          texts ??= [...request.texts];
          texts[at] = verdict.instead;
        }
        if (verdict.access === 'schema') access = 'schema';
        else if (verdict.access === 'write' && access === 'read') access = 'write';
        frees &&= verdict.frees;
        schemaWorkMs += verdict.schemaWork?.ms ?? 0;
        unordered ||= verdict.unordered;
        if (verdict.onlyInQueries) {
          if (verdict.access !== 'read') return { kind: 'refused', answer: onlyByItself };
          looks.push(at);
        } else if (costRank[verdict.cost] > costRank[cost]) cost = verdict.cost;
        break;
      }
    }
  }
  const isSmall = cost === 'small' && (access !== 'read' || !unbounded);
  const stored = isSmall ? storedWorkOf(request, verdicts) : noWork;
  if (stored === undefined) cost = 'large';
  return {
    kind: 'judged',
    schemaIndex,
    schemaStep,
    access,
    cost,
    stored: stored ?? noWork,
    schemaWorkMs,
    quick: isSmall && access !== 'read' && isQuick(stored, verdicts),
    frees,
    unordered,
    faulty,
    looks,
    texts: texts ?? request.texts,
    statements: request.statements.some(({ places }) => places !== undefined)
      ? request.statements.map((one) => inPlace(one, verdicts[one.text]))
      : request.statements,
  };
};

const isQuick = (stored: StoredWork | undefined, verdicts: readonly Verdict[]): boolean =>
  stored !== undefined &&
  stored.turns <= 1 &&
  verdicts.every((verdict) => verdict.kind === 'allowed' && verdict.searches === 0);

const inPlace = (statement: Statement, verdict: Verdict | undefined): Statement =>
  verdict?.kind === 'allowed' ? valuesInPlace(statement, verdict.parameters) : statement;

const bytesOf = (value: Value): number =>
  typeof value === 'string' || value instanceof Uint8Array ? value.length : 0;

/** Nothing that is stored is worked on. */
export const noWork: StoredWork = { statements: 0, turns: 0 };

/**
 * What small statements have to do with what is stored. Undefined when they are large together, or
 * by their parameters: a verdict is of one text. What was sent may take a turn for each of its
 * bytes, as rows that are inserted do.
 */
const storedWorkOf = (
  { texts, statements }: Judged,
  verdicts: readonly Verdict[],
): StoredWork | undefined => {
  let [left, made, working, turns] = [stepsSmallMax, 0, 0, 0];
  let lengths: StoredLengths | undefined;
  const added = statements.length > 1 && verdicts.some(scansRows) ? new AddedRows() : undefined;
  for (const { text, positional, named } of statements) {
    const verdict = verdicts[text];
    if (verdict?.kind !== 'allowed') continue;
    let bytes = 0;
    for (const value of positional) bytes += bytesOf(value);
    for (const [, value] of named) bytes += bytesOf(value);
    left += (texts[text]?.length ?? 0) + bytes - verdict.steps;
    made += verdict.bytes;
    working += verdict.touches;
    if (verdict.touches > 0) turns += Math.max(verdict.touches, verdict.steps);
    if (left < 0 || made > repeatedBytesMax || working > storedWritesMax) return undefined;
    if (isAmplified(verdict, bytes) || added?.run(verdict) === true) return undefined;
    if (verdict.moves.length === 0) continue;
    lengths ??= new StoredLengths();
    if (lengths.run(verdict.moves)) return undefined;
  }
  return { statements: working, turns };
};

const scansRows = (verdict: Verdict): boolean =>
  verdict.kind === 'allowed' && verdict.scans.length > 0;

const isAmplified = ({ copies, searches }: Allowed, bytes: number): boolean =>
  (copies > 1 && bytes * copies > amplifiedBytesMax) || searches * bytes ** 2 > searchedPairsMax;

const outsideOf = (lacked: string): CodedAnswer =>
  codedAnswer('permission_denied', `The rules of this user do not let it ${lacked}`, 'no');

const refusalOf = (verdict: Extract<Verdict, { kind: 'refused' }>): CodedAnswer => {
  const code: ErrorCode =
    verdict.code === 'statement_too_expensive' ? 'statement_too_expensive' : 'statement_refused';
  const message = verdict.hint === '' ? verdict.reason : `${verdict.reason}; ${verdict.hint}`;
  return codedAnswer(code, message, 'no');
};

const answerFor = (refusal: BackendRefusal): CodedAnswer =>
  codedAnswer(refusal.code, refusal.message, 'no');
