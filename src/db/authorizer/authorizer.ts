// The SQL authorizer. It decides whether a text may run and which tables it reaches, before any
// connection with data sees it: first from its tokens, then by preparing it on the schema-only
// database. A statement is refused only if it reaches outside the database, would make replicas
// differ or corrupt the file, or needs connection state that outlives its request.

import type { JudgeRequest } from '#db/reader/reader.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import type { Allowed, Verdict } from '#protocol/authorization.ts';
import { folded } from '#sql/names.ts';
import { isPragmaOn, type Pragma } from '#sql/pragmas.ts';
import { createdKind } from '#sql/schema-rules.ts';
import { isDataChange, isSchemaEdit, type Refusal } from '#sql/statement-class.ts';
import {
  affectsAuthorization,
  type Piece,
  type StatementText,
  takeApart,
  takeSentApart,
  touchesSchema,
} from '#sql/statement-text.ts';
import { nameOf } from '#sql/tokenizer.ts';
import { takesUnordered } from '#sql/unordered-limit.ts';
import { withSingleQuotes } from './double-quoted.ts';
import { refuseIndexSettings } from './index-commands.ts';
import { failed, refused } from './refusals.ts';
import { changeOf, initialState, type RequestState, stateAfter } from './request-state.ts';
import { type Origin, trySchema } from './schema-changes.ts';
import { type BrokenObject, SchemaDb, schemaDbErrorFrom } from './schema-database.ts';
import { type Reached, reachOf } from './table-access.ts';

export interface GuardOptions {
  /** Where the statements come from; `request` by default. */
  readonly origin?: Origin;
  /** Whether the cluster enforces foreign keys. */
  readonly foreignKeys?: boolean;
}

/** Authorizes requests against one version of the schema. */
export class Guard {
  readonly #schemaDb: SchemaDb;
  readonly #origin: Origin;
  readonly #foreignKeys: boolean;
  /** Of the request that is being authorized. */
  #state = initialState(false, false);

  constructor(schema: readonly SchemaObject[], options: GuardOptions = {}) {
    this.#origin = options.origin ?? 'request';
    this.#foreignKeys = options.foreignKeys ?? false;
    // In a file, an object may be older than the virtual table that reserves its name.
    this.#schemaDb = new SchemaDb(schema, { defensive: this.#origin === 'request' });
  }

  /** One result for each text. A text is authorized in the state that the earlier ones leave. */
  judge(request: JudgeRequest): readonly Verdict[] {
    const texts = request.texts.map(takeSentApart);
    const { broken } = this.#schemaDb;
    if (broken !== undefined) return texts.map((text) => judgeRepair(text, broken));
    const { prefix, foreignKeys = this.#foreignKeys, doubleQuotedStrings = false } = request;
    if (foreignKeys && prefix === undefined && disablesKeysInVain(texts)) {
      return texts.map(() => ({ ...refused(keysOffAlone), ofRequest: true }));
    }
    let state = initialState(foreignKeys, prefix !== undefined);
    for (const piece of (prefix ?? []).flatMap((text) => takeApart(text).pieces)) {
      const next = stateAfter(state, piece);
      if (typeof next !== 'string') state = next;
    }
    const error = this.#moveTo(state);
    if (error !== undefined) return texts.map(() => cannotAuthorize(error));
    return texts.map((text) => {
      const before = this.#state;
      const verdict = this.#judgeOrRefuse(text, doubleQuotedStrings);
      if (verdict.kind !== 'refused' || !text.pieces.some(affectsAuthorization)) return verdict;
      this.#moveTo(before);
      return { ...verdict, ofRequest: true };
    });
  }

  close(): void {
    this.#schemaDb.close();
  }

  #moveTo(state: RequestState): string | undefined {
    this.#state = state;
    return this.#schemaDb.moveTo(state.changes);
  }

  /** An error in one of the authorizer's own queries must not end the reader. */
  #judgeOrRefuse(text: StatementText, doubleQuotedStrings: boolean): Verdict {
    try {
      return this.#judgeText(text, doubleQuotedStrings);
    } catch (thrown) {
      const message = schemaDbErrorFrom(thrown);
      if (message === undefined) throw thrown;
      return cannotAuthorize(message);
    }
  }

  #judgeText({ pieces, refusal }: StatementText, doubleQuotedStrings: boolean): Verdict {
    if (refusal !== undefined) return refused(refusal);
    const allowed: Allowed[] = [];
    const texts: string[] = [];
    let isRewritten = false;
    for (const sent of pieces) {
      if (sent.refusal !== undefined) return refused(sent.refusal);
      // What foreign key actions reach is not subject to table rules, so they start turned off.
      this.#schemaDb.configure({ ...this.#state.settings, ['foreign_keys']: false });
      const piece = doubleQuotedStrings ? withSingleQuotes(sent, this.#schemaDb) : sent;
      const verdict = this.#judgeStatement(piece);
      if (verdict.kind === 'refused') return verdict;
      if (verdict.kind === 'error') {
        if (allowed.every(({ access }) => access === 'read')) return verdict;
        // As in sqlite3_exec(), the statements before the error take effect.
        return { ...combined(allowed), instead: [...texts, verdict.instead].join('; ') };
      }
      allowed.push(verdict);
      texts.push(piece.text);
      isRewritten ||= piece !== sent;
    }
    return isRewritten ? { ...combined(allowed), instead: texts.join('; ') } : combined(allowed);
  }

  #judgeStatement(piece: Piece): Verdict {
    if (piece.refusal !== undefined) return refused(piece.refusal);
    if (piece.pragma !== undefined) return this.#judgePragma(piece, piece.pragma);
    if (piece.access === 'connection') return this.#judgeTransactionControl(piece);
    if (piece.verb === 'VACUUM') {
      return { ...nothing, access: 'schema', frees: true, vacuum: true };
    }
    if (isSchemaEdit(piece))
      return { ...nothing, access: 'schema', parameters: piece.parameters.length };
    const verdict = this.#judgeByPreparing(piece);
    if (verdict.kind !== 'allowed' || piece.access !== 'schema') return verdict;
    const change = changeOf(piece, this.#state);
    const stopped = trySchema(this.#schemaDb, piece, change, this.#origin);
    if (stopped !== undefined) return stopped;
    this.#state = { ...this.#state, changes: [...this.#state.changes, change] };
    return { ...verdict, ofRequest: true };
  }

  /** A PRAGMA is authorized by its name alone: preparing it would run it. */
  #judgePragma(piece: Piece, { name, argument = '', treatment }: Pragma): Verdict {
    const table = `pragma_${name}`;
    if (treatment === 'replicated') return { ...nothing, access: 'schema' };
    if (treatment === 'read') return { ...nothing, returnsRows: true, reads: [table] };
    if (treatment !== 'request') return nothing;
    const next = stateAfter(this.#state, piece);
    if (typeof next !== 'string') this.#state = next;
    // Overriding the cluster's setting affects tables that the user's rules may not include.
    const overrides = name === 'foreign_keys' && isPragmaOn(argument) !== this.#foreignKeys;
    const writes = overrides ? [table] : [];
    return { ...nothing, access: 'write', writes, frees: true, ofRequest: true };
  }

  #judgeTransactionControl(piece: Piece): Verdict {
    const syntaxError = this.#schemaDb.errorOf(piece.text);
    if (syntaxError !== undefined) return failed(syntaxError);
    const misread = refuseMisread(piece);
    if (misread !== undefined) return refused(misread);
    const next = stateAfter(this.#state, piece);
    if (typeof next === 'string') {
      // Without DDL the order does not matter here: the writer reports the error, and the result
      // can be cached. With DDL the writer must not undo what the authorizer has kept.
      if (piece.verb === 'ROLLBACK' && this.#state.changes.length > 0) return failed(next);
    } else {
      const error = this.#moveTo(next);
      if (error !== undefined) return cannotAuthorize(error);
    }
    return { ...nothing, access: 'write', frees: true };
  }

  #judgeByPreparing(sent: Piece): Verdict {
    const schemaDb = this.#schemaDb;
    // A write to sqlite_stat1 is maintenance for the writer, but may reach only what a write may.
    const isWrite = isDataChange(sent.verb) && !sent.explained;
    const piece: Piece = isWrite ? { ...sent, access: 'write' } : sent;
    const reached = reachOf(schemaDb, piece);
    const { prepared, reach } = reached;
    if (prepared.kind === 'refused') return refused(prepared.refusal);
    if (prepared.kind === 'error') return failed(prepared.message);
    if (piece.access === 'unknown') {
      return refused({ reason: 'this kind of statement is not known', hint: 'remove it' });
    }
    if (this.#origin !== 'snapshot') {
      const refusal = refuseMisread(piece) ?? refuseIndexSettings(piece, schemaDb.isFullText);
      if (refusal !== undefined) return refused(refusal);
    }
    const isRead = piece.access === 'read';
    if (!isRead && this.#state.settings['foreign_keys'] === true) {
      // Triggers that foreign key actions fire must be deterministic too.
      schemaDb.configure(this.#state.settings);
      const enforced = reachOf(schemaDb, piece).prepared;
      if (enforced.kind === 'error') return failed(enforced.message);
      if (enforced.kind === 'refused') return refused(enforced.refusal);
    }
    const reads = this.#readsOf(reached);
    return {
      ...nothing,
      access: touchesSchema(sent) ? 'schema' : isRead ? 'read' : 'write',
      returnsRows: prepared.columns.length > 0,
      parameters: piece.parameters.length,
      reads,
      writes: [...reach.writes],
      frees: !isRead && ['DELETE', 'DROP'].includes(piece.verb) && !this.#addsData(reached),
      unordered:
        !isRead && createdKind(piece) !== 'VIEW' && takesUnordered(piece, schemaDb.isUnique),
    };
  }

  /** Rows leave a full-text index with external content by an INSERT, so those do not count. */
  #addsData({ reach }: Reached): boolean {
    const virtual = this.#schemaDb.virtualTables();
    return [...reach.fills].some((name) => virtual.get(name)?.content === undefined);
  }

  /** A name that was read without a column and is not a table is the alias of a subquery. */
  #readsOf({ reach: { reads, bare }, contents }: Reached): readonly string[] {
    const tables = [...bare].filter(
      (name) => !reads.has(name) && (/^(?:sqlite|pragma)_/i.test(name) || this.#schemaDb.has(name)),
    );
    return [...new Set([...reads, ...tables, ...contents])];
  }
}

const nothing: Allowed = {
  kind: 'allowed',
  access: 'read',
  returnsRows: false,
  parameters: 0,
  reads: [],
  writes: [],
  frees: false,
  unordered: false,
  vacuum: false,
  ofRequest: false,
};

/** The result for a text, from those for its statements. */
const combined = (all: readonly Allowed[]): Allowed => {
  if (all.length < 2) return all[0] ?? nothing;
  const accesses = new Set(all.map(({ access }) => access));
  return {
    kind: 'allowed',
    access: (['schema', 'write'] as const).find((access) => accesses.has(access)) ?? 'read',
    returnsRows: all.at(-1)?.returnsRows ?? false,
    parameters: all.reduce((sum, { parameters }) => sum + parameters, 0),
    reads: [...new Set(all.flatMap(({ reads }) => reads))],
    writes: [...new Set(all.flatMap(({ writes }) => writes))],
    frees: all.every(({ frees }) => frees),
    unordered: all.some(({ unordered }) => unordered),
    vacuum: all.some(({ vacuum }) => vacuum),
    ofRequest: all.some(({ ofRequest }) => ofRequest),
  };
};

const cannotAuthorize = (error: string): Verdict =>
  refused({ reason: `the statement cannot be authorized: ${error}`, hint: 'repair the schema' });

/** While an object of the schema cannot be created, the only statement allowed is its DROP. */
const judgeRepair = ({ pieces }: StatementText, broken: BrokenObject): Verdict => {
  const [piece, ...others] = pieces;
  const drops = piece?.verb === 'DROP' && !piece.explained && others.length === 0;
  if (drops && nameOf(piece.text, piece.tokens.at(-1)) === folded(broken.name)) {
    return { ...nothing, access: 'schema', writes: [broken.name] };
  }
  const reason = `the schema has an invalid object: ${broken.name}: ${broken.error}`;
  return refused({ reason, hint: 'DROP it, in a request of its own' });
};

/**
 * Rules work on tokens, so SQLite must not read the text differently, as it does a vertical tab.
 */
const refuseMisread = (piece: Piece): Refusal | undefined => {
  if (piece.tokens.some(({ kind }) => kind === 'illegal')) {
    return { reason: 'the text has a character that is not part of SQL', hint: 'remove it' };
  }
  if (createdKind(piece) !== 'VIRTUAL' || piece.parameters.length === 0) return undefined;
  return { reason: 'a virtual table takes no parameters', hint: 'write its arguments out' };
};

const keysOffAlone: Refusal = {
  reason:
    'PRAGMA foreign_keys=OFF ends with its request, so later requests would still enforce foreign keys and cascade deletes',
  hint: 'send it in one request with the statements that need it, before them',
};

/** A client that ends its request with keys turned off expects them to be off in the next one. */
const disablesKeysInVain = (texts: readonly StatementText[]): boolean => {
  let isUnused = false;
  for (const { pragma, access } of texts.flatMap(({ pieces }) => pieces)) {
    if (pragma?.name === 'foreign_keys' && pragma.argument !== undefined) {
      isUnused = !isPragmaOn(pragma.argument);
    } else if (pragma === undefined && access !== 'read') isUnused = false;
  }
  return isUnused;
};
