// The SQL authorizer. It decides whether a text may run and which tables it reaches, before any
// connection with data sees it: first from its tokens, then by preparing it on the schema-only
// database. A statement is refused only if it reaches outside the database, would make replicas
// differ or corrupt the file, or needs connection state that outlives its request.

import { isDeepStrictEqual } from 'node:util';
import { dbstatQueryOf } from '#db/sql/dbstat.ts';
import { foldCase } from '#db/sql/names.ts';
import { literalsOf } from '#db/sql/parameterize.ts';
import { disclosureOf, isPragmaOn, type Pragma } from '#db/sql/pragmas.ts';
import { createdKind } from '#db/sql/schema-rules.ts';
import { isDataChange, isSchemaEdit, type Refusal } from '#db/sql/statement-class.ts';
import {
  affectsAuthorization,
  type ParsedStatement,
  parseText,
  parseUserText,
  type StatementText,
  touchesSchema,
} from '#db/sql/statement-text.ts';
import { nameOf } from '#db/sql/tokenizer.ts';
import { hasUnorderedLimit } from '#db/sql/unordered-limit.ts';
import { changesResults, refuseUnusedState } from '#db/sql/unused-state.ts';
import { columnChangeOf } from '#db/sqlite/alter-column.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import type {
  Allowed,
  AuthorizationResult,
  AuthorizeRequest,
  DoubleQuotedStrings,
} from '#protocol/authorization.ts';
import { isBlind } from './blind-statements.ts';
import { describeCascadingReplace, mentionsReplace } from './cascading-replace.ts';
import { describedByAll, withDescribedTables } from './described-tables.ts';
import { explainMisquoted, withSingleQuotes } from './double-quoted.ts';
import { refuseModule } from './extension-rules.ts';
import { GrantedViews } from './granted-views.ts';
import { refuseIndexSettings } from './index-commands.ts';
import { changeOf, initialState, type RequestState, stateAfter } from './request-state.ts';
import { rowidInsertOf } from './rowid-inserts.ts';
import { applySchemaChange, errorResult, type Origin, refusedResult } from './schema-changes.ts';
import { type BrokenObject, SchemaDb, schemaDbErrorFrom } from './schema-database.ts';
import { analyzeStatement, type StatementAnalysis } from './table-access.ts';
import { withVectorSql } from './vector-sql.ts';

export interface AuthorizerOptions {
  /** Where the statements come from; `request` by default. */
  readonly origin?: Origin;
  /** Whether the cluster enforces foreign keys. */
  readonly foreignKeys?: boolean;
  /** Runs work whose cost follows the schema, such as undoing the DDL of an earlier request. */
  readonly loadSchema?: <Result>(work: () => Result) => Result;
}

/** Authorizes requests against one version of the schema at a time. */
export class Authorizer {
  /** The distinct literals in the definitions of indexes; see `parameterize`. */
  indexLiterals: readonly string[];
  readonly #schemaDb: SchemaDb;
  readonly #origin: Origin;
  readonly #foreignKeys: boolean;
  readonly #loadSchema: NonNullable<AuthorizerOptions['loadSchema']>;
  /** State of the request being authorized. */
  #state = initialState(false, false);
  #describe = false;
  #withoutQuery = false;
  #reservesRowids = false;
  #requestForeignKeys = false;
  #viewNames: readonly string[] = [];
  /** Built when a statement first needs it. A reader serves one set of rights, so one is enough. */
  #grantedViews: GrantedViews | undefined;

  constructor(schema: readonly SchemaObject[], options: AuthorizerOptions = {}) {
    this.#origin = options.origin ?? 'request';
    this.#foreignKeys = options.foreignKeys ?? false;
    this.#loadSchema = options.loadSchema ?? ((work) => work());
    this.indexLiterals = indexLiteralsOf(schema);
    // In a file, an object may be older than the virtual table that reserves its name.
    this.#schemaDb = new SchemaDb(schema, { defensive: this.#origin === 'request' });
  }

  setSchema(schema: readonly SchemaObject[]): void {
    this.indexLiterals = indexLiteralsOf(schema);
    this.#schemaDb.setSchema(schema);
    this.#forgetGrantedViews();
  }

  /** One result for each text. A text is authorized in the state that the earlier ones leave. */
  authorize(request: AuthorizeRequest): readonly AuthorizationResult[] {
    const texts = request.texts.map(parseUserText);
    const { broken } = this.#schemaDb;
    if (broken !== undefined) return texts.map((text) => authorizeRepair(text, broken));
    const { prefix, foreignKeys = this.#foreignKeys, doubleQuotedStrings = false } = request;
    if (foreignKeys && prefix === undefined && hasIneffectiveKeysOff(texts)) {
      return texts.map(() => ({ ...refusedResult(ineffectiveKeysOffRefusal), ofRequest: true }));
    }
    const unused = request.ending && refuseUnusedState(texts, request.ending, foreignKeys);
    if (unused !== undefined)
      return texts.map(() => ({ ...refusedResult(unused), ofRequest: true }));
    this.#describe = request.describe === true;
    this.#withoutQuery = request.withoutQuery === true;
    this.#reservesRowids = request.reservesRowids === true;
    this.#requestForeignKeys = foreignKeys;
    this.#viewNames = request.views ?? [];
    let state = initialState(foreignKeys, prefix !== undefined);
    for (const parsed of (prefix ?? []).flatMap((text) => parseText(text).statements)) {
      const next = stateAfter(state, parsed);
      if (typeof next !== 'string') state = next;
    }
    if (!this.#schemaDb.leadsTo(state.changes)) this.#loadSchema(() => this.#schemaDb.moveTo([]));
    const error = this.#moveTo(state);
    if (error !== undefined) return texts.map(() => cannotAuthorize(error));
    return texts.map((text) => {
      const before = this.#state;
      const authorization = this.#authorizeOrRefuse(text, doubleQuotedStrings);
      if (authorization.kind !== 'refused' || !text.statements.some(affectsAuthorization))
        return authorization;
      this.#moveTo(before);
      return { ...authorization, ofRequest: true };
    });
  }

  close(): void {
    this.#schemaDb.close();
    this.#forgetGrantedViews();
  }

  #forgetGrantedViews(): void {
    this.#grantedViews?.close();
    this.#grantedViews = undefined;
  }

  #moveTo(state: RequestState): string | undefined {
    this.#state = state;
    return this.#schemaDb.moveTo(state.changes);
  }

  /** An error in one of the authorizer's own queries must not crash the reader. */
  #authorizeOrRefuse(
    text: StatementText,
    doubleQuotedStrings: DoubleQuotedStrings,
  ): AuthorizationResult {
    try {
      return this.#authorizeText(text, doubleQuotedStrings);
    } catch (thrown) {
      const message = schemaDbErrorFrom(thrown);
      if (message === undefined) throw thrown;
      return cannotAuthorize(message);
    }
  }

  #authorizeText(
    { statements, refusal }: StatementText,
    doubleQuotedStrings: DoubleQuotedStrings,
  ): AuthorizationResult {
    if (refusal !== undefined) return refusedResult(refusal);
    if (statements.length === 0 && this.#withoutQuery) return { ...allowedDefaults, isBlind: true };
    const allowed: Allowed[] = [];
    const texts: string[] = [];
    let isRewritten = false;
    for (const original of statements) {
      const statement = this.#withoutTemporaryAnalyze(original);
      const statementRefusal = statement.refusal ?? refuseModule(statement);
      if (statementRefusal !== undefined) return refusedResult(statementRefusal);
      // Checking a foreign key does not count as a read, so they start turned off.
      this.#schemaDb.configure({ ...this.#state.settings, ['foreign_keys']: false });
      const quoted = withSingleQuotes(statement, this.#schemaDb, doubleQuotedStrings);
      const { parsed, error } = withVectorSql(quoted, this.#schemaDb);
      const dbstat = dbstatQueryOf(parsed);
      const [authorized = parsed] = parseText(dbstat?.withoutRows ?? '').statements;
      const authorization =
        error === undefined ? this.#authorizeStatement(authorized) : errorResult(error);
      if (authorization.kind === 'refused') return authorization;
      if (authorization.kind === 'error') {
        const { message } = authorization;
        const failure = errorResult(
          typeof doubleQuotedStrings === 'string' ? explainMisquoted(message) : message,
        );
        if (allowed.every(({ access }) => access === 'read')) return failure;
        // As in sqlite3_exec(), the statements before the error take effect.
        return { ...combineResults(allowed), instead: [...texts, failure.instead].join('; ') };
      }
      const reserving = dbstat ? authorization : this.#withRowidInsert(authorization, parsed);
      const described = withDescribedTables(reserving, authorized, this.#schemaDb);
      allowed.push(this.#withBlindness(this.#withGrantedViews(described, authorized), authorized));
      texts.push(dbstat?.text ?? parsed.text);
      isRewritten ||= authorized !== original;
    }
    return isRewritten
      ? { ...combineResults(allowed), instead: texts.join('; ') }
      : combineResults(allowed);
  }

  /** The writer finds a table by its name in the committed schema, so not after DDL. */
  #withRowidInsert(allowed: Allowed, parsed: ParsedStatement): Allowed {
    if (!this.#reservesRowids || this.#state.changes.length > 0) return allowed;
    const rowidInsert = rowidInsertOf(parsed, this.#schemaDb);
    return rowidInsert === undefined ? allowed : { ...allowed, rowidInsert };
  }

  #withBlindness(allowed: Allowed, parsed: ParsedStatement): Allowed {
    if (!this.#withoutQuery) return allowed;
    // The lookups that only check a foreign key reveal no more than a UNIQUE constraint does.
    this.#schemaDb.configure({ ...this.#state.settings, ['foreign_keys']: false });
    return { ...allowed, isBlind: isBlind(this.#schemaDb, parsed, allowed) };
  }

  #withGrantedViews(real: Allowed, parsed: ParsedStatement): Allowed {
    const names = this.#viewNames;
    // A user with views may not change the schema, so only the committed one needs stand-ins.
    if (names.length === 0 || this.#state.changes.length > 0) return real;
    // Preparing a PRAGMA would run it, so one that describes nothing must end here too.
    const used = real.describes ?? (parsed.pragma === undefined ? real.reads : []);
    if (!used.some((name) => names.includes(foldCase(name)))) return real;
    if (!isDeepStrictEqual(this.#grantedViews?.names, names)) this.#forgetGrantedViews();
    this.#grantedViews ??= new GrantedViews(names, this.#schemaDb, (objects) =>
      this.#loadSchema(() => new SchemaDb(objects)),
    );
    return this.#grantedViews.apply(real, (schemaDb) => {
      schemaDb.configure({ ...this.#state.settings, ['foreign_keys']: false });
      return this.#authorizeByPreparing(parsed, schemaDb);
    });
  }

  /** TEMP statistics would hide sqlite_stat1. They only affect speed, so none are gathered. */
  #withoutTemporaryAnalyze(parsed: ParsedStatement): ParsedStatement {
    if (parsed.verb !== 'ANALYZE') return parsed;
    const target = nameOf(parsed.text, parsed.tokens[1]);
    const isTemporary =
      target === 'temp' ||
      this.#schemaDb.temporaryObjects().some(({ name }) => foldCase(name) === target);
    const [noOp = parsed] = isTemporary ? parseText('PRAGMA optimize').statements : [];
    return noOp;
  }

  #authorizeStatement(parsed: ParsedStatement): AuthorizationResult {
    if (parsed.refusal !== undefined) return refusedResult(parsed.refusal);
    if (parsed.pragma !== undefined) return this.#authorizePragma(parsed, parsed.pragma);
    if (parsed.access === 'connection') return this.#authorizeTransactionControl(parsed);
    if (parsed.verb === 'VACUUM') {
      return { ...allowedDefaults, access: 'schema', frees: true, vacuum: true };
    }
    if (isSchemaEdit(parsed))
      return { ...allowedDefaults, access: 'schema', parameters: parsed.parameters.length };
    // SQLite cannot prepare libSQL's ALTER COLUMN. The table that results is checked below.
    const authorization: AuthorizationResult =
      columnChangeOf(parsed) === undefined
        ? this.#authorizeByPreparing(parsed, this.#schemaDb)
        : { ...allowedDefaults, access: 'schema' };
    if (authorization.kind !== 'allowed' || parsed.access !== 'schema') return authorization;
    const change = changeOf(parsed, this.#state);
    const failure = applySchemaChange(this.#schemaDb, parsed, change, this.#origin);
    if (failure !== undefined) return failure;
    this.#state = { ...this.#state, changes: [...this.#state.changes, change] };
    return { ...authorization, ofRequest: true };
  }

  /** A PRAGMA is authorized by its name alone: preparing it would run it. */
  #authorizePragma(
    parsed: ParsedStatement,
    { name, argument = '', treatment }: Pragma,
  ): AuthorizationResult {
    const table = `pragma_${name}`;
    if (treatment === 'replicated') return { ...allowedDefaults, access: 'schema' };
    // An ignored assignment, as in `PRAGMA page_count = 0`, still responds with the value.
    if (treatment === 'read' || disclosureOf(table) === 'data')
      return { ...allowedDefaults, returnsRows: true, reads: [table] };
    if (treatment !== 'request') return { ...allowedDefaults, ofRequest: changesResults(name) };
    // Overriding the setting of the request affects tables that the user's rules may not include.
    const overrides = name === 'foreign_keys' && isPragmaOn(argument) !== this.#requestForeignKeys;
    const next = stateAfter(this.#state, parsed);
    if (typeof next !== 'string') this.#state = next;
    // Turning this off makes SQLite forget the violations so far, so that they can be committed.
    const clearsViolations = name === 'defer_foreign_keys' && !isPragmaOn(argument);
    const writes = overrides || clearsViolations ? ['pragma_foreign_keys'] : [];
    return { ...allowedDefaults, access: 'write', writes, frees: true, ofRequest: true };
  }

  #authorizeTransactionControl(parsed: ParsedStatement): AuthorizationResult {
    const syntaxError = this.#schemaDb.errorOf(parsed.text);
    if (syntaxError !== undefined) return errorResult(syntaxError);
    const refusal = refuseAmbiguousTokens(parsed);
    if (refusal !== undefined) return refusedResult(refusal);
    const next = stateAfter(this.#state, parsed);
    if (typeof next === 'string') {
      // Without DDL the order does not matter here: the writer reports the error, and the result
      // can be cached. With DDL the writer must not undo what the authorizer has kept.
      if (parsed.verb === 'ROLLBACK' && this.#state.changes.length > 0) return errorResult(next);
    } else {
      const error = this.#moveTo(next);
      if (error !== undefined) return cannotAuthorize(error);
    }
    return { ...allowedDefaults, access: 'write', frees: true };
  }

  #authorizeByPreparing(original: ParsedStatement, schemaDb: SchemaDb): AuthorizationResult {
    // A write to sqlite_stat1 is maintenance for the writer, but may reach only what a write may.
    const isWrite = isDataChange(original.verb) && !original.explained;
    const parsed: ParsedStatement = isWrite ? { ...original, access: 'write' } : original;
    const analysis = analyzeStatement(schemaDb, parsed);
    const { prepared } = analysis;
    if (prepared.kind === 'refused') return refusedResult(prepared.refusal);
    if (prepared.kind === 'error') return errorResult(prepared.message);
    if (parsed.access === 'unknown') {
      return refusedResult({ reason: 'this kind of statement is not known', hint: 'remove it' });
    }
    if (this.#origin !== 'snapshot') {
      const refusal =
        refuseAmbiguousTokens(parsed) ?? refuseIndexSettings(parsed, schemaDb.isFullText);
      if (refusal !== undefined) return refusedResult(refusal);
    }
    const isRead = parsed.access === 'read';
    const analyses = [analysis];
    let cascadingReplace: string | undefined;
    if (!isRead && this.#state.settings['foreign_keys'] === true) {
      // Triggers that foreign key actions fire must be deterministic too.
      schemaDb.configure(this.#state.settings);
      const enforced = analyzeStatement(schemaDb, parsed);
      if (enforced.prepared.kind === 'error') return errorResult(enforced.prepared.message);
      if (enforced.prepared.kind === 'refused') return refusedResult(enforced.prepared.refusal);
      if (isWrite && !this.#state.hasChosenKeys && mayReplace(parsed, enforced, schemaDb))
        cascadingReplace = describeCascadingReplace(schemaDb, parsed);
      analyses.push(...this.#analyzeForeignKeyActions(analysis, enforced, schemaDb));
    }
    return {
      ...allowedDefaults,
      access: touchesSchema(original) ? 'schema' : isRead ? 'read' : 'write',
      returnsRows: prepared.columns.length > 0,
      ...(this.#describe && {
        columns: prepared.columns.map((name, at) => ({
          name,
          decltype: prepared.types[at] ?? null,
        })),
      }),
      parameters: parsed.parameters.length,
      reads: [...new Set(analyses.flatMap((one) => this.#readsOf(one)))],
      writes: [...new Set(analyses.flatMap(({ accessed }) => [...accessed.writes]))],
      ...(cascadingReplace !== undefined && { cascadingReplace }),
      frees: !isRead && ['DELETE', 'DROP'].includes(parsed.verb) && !this.#addsData(analysis),
      unordered:
        !isRead && createdKind(parsed) !== 'VIEW' && hasUnorderedLimit(parsed, schemaDb.isUnique),
    };
  }

  /**
   * A foreign key action counts as the DELETE or UPDATE that it performs, with its triggers. As in
   * PostgreSQL, the lookups that only check a key need no rights. SQLite reports them like any
   * other read, so each action is analyzed by itself, with keys turned off.
   */
  #analyzeForeignKeyActions(
    own: StatementAnalysis,
    enforced: StatementAnalysis,
    schemaDb: SchemaDb,
  ): readonly StatementAnalysis[] {
    const actions = [...enforced.accessed.unnamedChanges].filter(
      (text) => !own.accessed.unnamedChanges.has(text),
    );
    if (actions.length === 0) return [];
    schemaDb.configure({ ...this.#state.settings, ['foreign_keys']: false });
    return actions
      .flatMap((text) => parseText(text).statements)
      .map((action) => analyzeStatement(schemaDb, action))
      .map((analysis) => (analysis.prepared.kind === 'prepared' ? analysis : enforced));
  }

  /** Rows leave a full-text index with external content by an INSERT, so those do not count. */
  #addsData({ accessed }: StatementAnalysis): boolean {
    const virtual = this.#schemaDb.virtualTables();
    return [...accessed.growingTables].some((name) => virtual.get(name)?.content === undefined);
  }

  /** A name that was read without a column and is not a table is the alias of a subquery. */
  #readsOf({
    accessed: { reads, columnlessReads },
    contents,
  }: StatementAnalysis): readonly string[] {
    const tables = [...columnlessReads].filter(
      (name) => !reads.has(name) && (/^(?:sqlite|pragma)_/i.test(name) || this.#schemaDb.has(name)),
    );
    return [...new Set([...reads, ...tables, ...contents])];
  }
}

/** The distinct literals in the definitions of indexes. */
export const indexLiteralsOf = (schema: readonly SchemaObject[]): readonly string[] => {
  const indexes = schema.filter(({ type }) => type === 'index');
  return [...new Set(indexes.flatMap(({ sql }) => literalsOf(sql)))];
};

/** Spares most writes the search of their bytecode. */
const mayReplace = (
  { text }: ParsedStatement,
  { accessed }: StatementAnalysis,
  schemaDb: SchemaDb,
): boolean =>
  mentionsReplace(text) ||
  [...accessed.writes].some((table) => mentionsReplace(schemaDb.textOfTable(table))) ||
  [...accessed.indirectSources].flatMap(schemaDb.textsOf).some(mentionsReplace);

const allowedDefaults: Allowed = {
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

/** Combines the results of a text's statements. */
const combineResults = (results: readonly Allowed[]): Allowed => {
  if (results.length < 2) return results[0] ?? allowedDefaults;
  const accesses = new Set(results.map(({ access }) => access));
  const describes = describedByAll(results);
  const views = new Set(results.flatMap((result) => result.views ?? []));
  const [viewProblem] = results.flatMap((result) => result.viewProblem ?? []);
  const [cascadingReplace] = results.flatMap((result) => result.cascadingReplace ?? []);
  return {
    kind: 'allowed',
    access: (['schema', 'write'] as const).find((access) => accesses.has(access)) ?? 'read',
    returnsRows: results.at(-1)?.returnsRows ?? false,
    parameters: results.reduce((sum, { parameters }) => sum + parameters, 0),
    reads: [...new Set(results.flatMap(({ reads }) => reads))],
    writes: [...new Set(results.flatMap(({ writes }) => writes))],
    ...(describes && { describes }),
    ...(views.size > 0 && { views: [...views] }),
    ...(viewProblem !== undefined && { viewProblem }),
    ...(cascadingReplace !== undefined && { cascadingReplace }),
    ...(results.every((result) => result.isBlind === true) && { isBlind: true }),
    frees: results.every(({ frees, access }) => frees || access === 'read'),
    unordered: results.some(({ unordered }) => unordered),
    vacuum: results.some(({ vacuum }) => vacuum),
    ofRequest: results.some(({ ofRequest }) => ofRequest),
  };
};

const cannotAuthorize = (error: string): AuthorizationResult =>
  refusedResult({
    reason: `the statement cannot be authorized: ${error}`,
    hint: 'repair the schema',
  });

/** While an object of the schema cannot be created, the only statement allowed is its DROP. */
const authorizeRepair = (
  { statements }: StatementText,
  broken: BrokenObject,
): AuthorizationResult => {
  const [parsed, ...others] = statements;
  const isSingleDrop = parsed?.verb === 'DROP' && !parsed.explained && others.length === 0;
  if (isSingleDrop && nameOf(parsed.text, parsed.tokens.at(-1)) === foldCase(broken.name)) {
    return { ...allowedDefaults, access: 'schema', writes: [broken.name] };
  }
  const reason = `the schema has an invalid object: ${broken.name}: ${broken.error}`;
  return refusedResult({ reason, hint: 'DROP it, in a request of its own' });
};

/**
 * Rules work on tokens, so SQLite must not read the text differently, as it does a vertical tab.
 */
const refuseAmbiguousTokens = (parsed: ParsedStatement): Refusal | undefined => {
  if (parsed.tokens.some(({ kind }) => kind === 'illegal')) {
    return { reason: 'the text has a character that is not part of SQL', hint: 'remove it' };
  }
  if (createdKind(parsed) !== 'VIRTUAL' || parsed.parameters.length === 0) return undefined;
  return { reason: 'a virtual table takes no parameters', hint: 'use literal arguments' };
};

const ineffectiveKeysOffRefusal: Refusal = {
  reason:
    'PRAGMA foreign_keys=OFF ends with its request, so later requests would still enforce foreign keys and cascade deletes',
  hint: 'send it in one request with the statements that need it, before them',
};

/** A client that ends its request with keys turned off expects them to be off in the next one. */
const hasIneffectiveKeysOff = (texts: readonly StatementText[]): boolean => {
  let isUnused = false;
  for (const { pragma, access } of texts.flatMap(({ statements }) => statements)) {
    if (pragma?.name === 'foreign_keys' && pragma.argument !== undefined) {
      isUnused = !isPragmaOn(pragma.argument);
    } else if (pragma === undefined && access !== 'read') isUnused = false;
  }
  return isUnused;
};
