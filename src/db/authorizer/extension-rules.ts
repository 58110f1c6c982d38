// What SQL may do with the operator's extensions, and with the tables of sqlite-vec.

import { operatorExtensions } from '#base/io/extension-list.ts';
import { isBuiltIn, loadedLibraries } from '#db/extensions/libraries.ts';
import { functionRuleOf } from '#db/sql/functions.ts';
import { foldCase } from '#db/sql/names.ts';
import type { Treatment } from '#db/sql/pragmas.ts';
import { createdKind, isCall } from '#db/sql/schema-rules.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { moduleRuleOf, moduleRules } from '#db/sql/statement-rules.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { parseVirtualTable, type VirtualTable } from '#db/sql/virtual-tables.ts';
import { type Engine, StatementError } from '#db/sqlite/connection.ts';
import type { Instruction } from '#db/sqlite/explain.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import type { SchemaDb } from './schema-database.ts';

/** For a lower-case name that `db.extensions` lists; otherwise undefined. */
export const listedTreatmentOf = (
  kind: 'functions' | 'modules',
  name: string,
): Treatment | undefined => {
  const extension = operatorExtensions().find((candidate) => candidate[kind].includes(name));
  if (extension === undefined) return undefined;
  return extension.deterministic.includes(name) ? 'replicated' : 'read';
};

/** For a built-in or listed function; otherwise undefined. */
export const functionTreatmentOf = (name: string): Treatment | undefined =>
  functionRuleOf(name)?.treatment ?? listedTreatmentOf('functions', name);

/** Whether one of the operator's extensions has this module, listed or not. */
const isExtensionModule = (name: string): boolean =>
  loadedLibraries().operator.some(({ modules }) => modules.includes(name));

/** Whether one of the operator's extensions has this function, and it is not listed. */
export const isUnlistedFunction = (name: string): boolean =>
  !isBuiltIn(name) &&
  listedTreatmentOf('functions', name) === undefined &&
  loadedLibraries().operator.some(({ functions }) => functions.some((one) => one.name === name));

const isUnlistedModule = (name: string): boolean =>
  isExtensionModule(name) && listedTreatmentOf('modules', name) === undefined;

const unlistedRefusal = (name: string): Refusal => ({
  reason: `${name} belongs to an extension, and is not listed in db.extensions`,
  hint: 'ask the operator to list it',
});

/**
 * Refuses, by its tokens, a statement that may use what the operator has not listed. SQLite's
 * authorizer does not see defaults, the arguments of virtual tables, or loaded scripts.
 */
export const refuseUnlistedNames = (text: string): Refusal | undefined => {
  if (operatorExtensions().length === 0) return undefined;
  const tokens = tokensOf(text);
  // SQLite might split such a text differently.
  if (tokens.some(({ kind }) => kind === 'illegal')) {
    return { reason: 'the text has a character that is not part of SQL', hint: 'remove it' };
  }
  const keywords = tokens.map((token) => keywordOf(text, token));
  const isVirtual = keywords.includes('VIRTUAL');
  const readsTables = isVirtual || keywords.some((word) => /^(?:FROM|IN|UPDATE)$/.test(word));
  for (const [at, token] of tokens.entries()) {
    const name = nameOf(text, token);
    // RENAME TO also writes the name into views.
    const isTarget = keywords[at - 1] === 'INTO' || keywords[at - 1] === 'TO';
    const mayBeTable = readsTables || isTarget || tokens[at - 1]?.kind === 'dot';
    if (mayBeTable && isUnlistedModule(name)) return unlistedRefusal(name);
    // FTS4 calls the functions that its options `compress` and `uncompress` name.
    const isOption = isVirtual && nameOf(text, tokens[at - 2]).endsWith('compress');
    const isCondition = readsTables && keywords[at - 1] === 'ON' && tokens[at + 1]?.kind === 'open';
    const mayBeCalled = isOption || isCondition || isCall({ text, tokens }, at);
    if (mayBeCalled && isUnlistedFunction(name)) return unlistedRefusal(name);
  }
  return undefined;
};

// To sort by rank, FTS5 prepares a query of its own, which calls any function that the rank names,
// as in `rank MATCH 'name(1)'`. That name is a value, so no authorizer sees the call.

/**
 * The unlisted functions of extensions that FTS5 could call as a rank. It passes at least one
 * argument, so a function without arguments is safe.
 */
const unlistedRankFunctions = () =>
  loadedLibraries().operator.flatMap(({ extension, functions }) =>
    functions.filter(
      ({ name, narg }) => narg !== 0 && !isBuiltIn(name) && !extension.functions.includes(name),
    ),
  );

/** Whether FTS5's setting `rank` may not have this value, which is undefined if it is unknown. */
export const isRankRefused = (value: string | undefined): boolean =>
  value === undefined
    ? unlistedRankFunctions().length > 0
    : isUnlistedFunction(foldCase(/^[^(]*/.exec(value)?.[0].trim() ?? ''));

/** Refuses a program that chooses a rank. `isIndex` recognizes FTS5 tables by their address. */
export const refuseChosenRank = (
  code: readonly Instruction[],
  isIndex: (address: string) => boolean,
): Refusal | undefined => {
  const addressByCursor = new Map<number, string>();
  const choosesRank = code.some(({ opcode, p1, p4 }) => {
    if (opcode === 'VOpen') addressByCursor.set(p1, p4);
    // FTS5's plan has a letter for each constraint.
    return opcode === 'VFilter' && p4.includes('r') && isIndex(addressByCursor.get(p1) ?? '');
  });
  if (!choosesRank || !isRankRefused(undefined)) return undefined;
  return {
    reason: 'a search cannot choose its rank function while an extension has unlisted functions',
    hint: 'call the function instead, as in ORDER BY bm25(search, 10.0, 5.0)',
  };
};

/**
 * For a connection that runs SQL which was not authorized. Functions without arguments stay,
 * because replacing one of those makes SpatiaLite free the state of all the others.
 */
export const disableUnlistedRanks = (engine: Engine): void => {
  for (const { name, narg } of unlistedRankFunctions()) {
    engine.define(name, narg < 0 ? undefined : narg, {
      deterministic: true,
      call: () => {
        throw new StatementError('SQLITE_ERROR', unlistedRefusal(name).reason);
      },
    });
  }
};

/** Checks the tables of extensions among those that a statement reads and changes. */
export const refuseExtensionTables = (
  schemaDb: SchemaDb,
  { access }: ParsedStatement,
  reads: readonly string[],
  changes: ReadonlySet<string>,
): Refusal | undefined => {
  if (operatorExtensions().length === 0) return undefined;
  for (const name of [...reads.map(foldCase), ...changes]) {
    const declared = schemaDb.virtualTables().get(name)?.module;
    const module = declared ?? name;
    if (
      !isExtensionModule(module) ||
      (declared === undefined && (schemaDb.textOfTable(name) !== '' || schemaDb.isView(name)))
    )
      continue;
    const treatment = listedTreatmentOf('modules', module);
    if (treatment === undefined) return unlistedRefusal(module);
    if (changes.has(name)) {
      return {
        reason: `${name} belongs to an extension, and cannot be written`,
        hint: 'only read it',
      };
    }
    if (access !== 'read' && treatment === 'read') {
      const hint = 'query it first, and pass the result as a parameter';
      return { reason: `a write cannot read ${name}, which may differ between nodes`, hint };
    }
  }
  return undefined;
};

/** Refuses CREATE VIRTUAL TABLE unless every node can run it with the same result. */
export const refuseModule = (parsed: ParsedStatement): Refusal | undefined => {
  if (createdKind(parsed) !== 'VIRTUAL') return undefined;
  const module = parseVirtualTable('', parsed.text)?.module ?? '';
  const available = [
    ...moduleRules.flatMap(({ names, treatment }) => (treatment === 'refused' ? [] : names)),
    ...operatorExtensions().flatMap(({ modules, deterministic }) =>
      modules.filter((name) => deterministic.includes(name)),
    ),
  ];
  if (available.includes(module)) return undefined;
  return {
    reason: `the virtual table module ${module} is not available`,
    hint: `use one of ${available.join(', ')}`,
  };
};

/** Stockade could neither compare nor dump the storage of a module that it does not know. */
export const refuseExtensionStorage = (
  parsed: ParsedStatement,
  added: readonly SchemaObject[],
): Refusal | undefined => {
  const module = createdKind(parsed) === 'VIRTUAL' && parseVirtualTable('', parsed.text)?.module;
  if (!module || moduleRuleOf(module) !== undefined || added.length <= 1) return undefined;
  return {
    reason: `the module ${module} stores data in tables of its own, which only built-in modules may`,
    hint: 'keep the data in ordinary tables',
  };
};

type VirtualTables = ReadonlyMap<string, VirtualTable>;

/**
 * Refuses a change of the table that holds the vectors of a vec0 table. sqlite-vec does not declare
 * it as a shadow table, so SQLite's defensive mode does not protect it.
 */
export const refuseVectorStorage = (name: string, tables: VirtualTables): Refusal | undefined => {
  const owner = /^(.*)_vector_chunks\d\d$/s.exec(name)?.[1];
  if (owner === undefined || tables.get(owner)?.module !== 'vec0') return undefined;
  return { reason: `${name} belongs to a virtual table`, hint: `use ${owner}` };
};

/** Refuses DDL that would separate a vec0 table from its storage. */
export const refuseVectorTableChange = (
  { verb, text, tokens }: ParsedStatement,
  tables: VirtualTables,
): Refusal | undefined => {
  const names = tokens.map((token) => nameOf(text, token));
  const altered = verb === 'ALTER' ? names[tokens[3]?.kind === 'dot' ? 4 : 2] : undefined;
  if (altered !== undefined && tables.get(altered)?.module === 'vec0') {
    const hint = 'create another table, copy the rows and drop this one';
    return { reason: 'sqlite-vec cannot rename or alter a vec0 table', hint };
  }
  return names.map((name) => refuseVectorStorage(name, tables)).find(Boolean);
};
