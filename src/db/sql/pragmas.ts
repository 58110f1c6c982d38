// Every PRAGMA of SQLite, classified. The authorizer, the writer and docs/reference/sql.md all
// follow this table. SQLite runs many pragmas while it prepares them, so a PRAGMA is classified by
// its name before any connection sees it.

/**
 * What Stockade does with a statement, pragma, function or virtual table.
 *
 * - `replicated`: changes the database, identically on every node.
 * - `request`: changes the connection until the request ends.
 * - `read`: only reports.
 * - `ignored`: accepted without effect.
 * - `refused`: the whole request is refused.
 */
export type Treatment = 'replicated' | 'request' | 'read' | 'ignored' | 'refused';

/** Pragmas that are treated alike. */
export interface PragmaRule {
  readonly names: readonly string[];
  /** Treatment of `PRAGMA name`. */
  readonly bare: Treatment;
  /** Treatment of `PRAGMA name = x` and `PRAGMA name(x)`. */
  readonly withArgument: Treatment;
  /** The setting is always off, so turning it off is accepted although turning it on is refused. */
  readonly alwaysOff?: true;
  /** SQLite responds to an assignment with the value that is in force. */
  readonly echoes?: true;
  /** For the reference page and, where refused, the reason in the error. */
  readonly note: string;
  /** What to do instead, where refused. */
  readonly hint?: string;
}

const splitNames = (list: string): readonly string[] => list.trim().split(/\s+/);

export const pragmaRules: readonly PragmaRule[] = [
  {
    names: splitNames('application_id user_version'),
    bare: 'read',
    withArgument: 'replicated',
    note: 'stored in the database; setting it counts as a schema change',
  },
  {
    names: splitNames('defer_foreign_keys foreign_keys legacy_alter_table recursive_triggers'),
    bare: 'read',
    withArgument: 'request',
    note: 'applies to the statements that follow it in the same request',
  },
  {
    names:
      splitNames(`collation_list compile_options database_list foreign_key_check foreign_key_list
      function_list index_info index_list index_xinfo integrity_check module_list pragma_list
      quick_check table_info table_list table_xinfo`),
    bare: 'read',
    withArgument: 'read',
    note: "describes the database, without file names and Stockade's own tables",
  },
  {
    names: splitNames(`analysis_limit busy_timeout data_version freelist_count hard_heap_limit
      journal_mode journal_size_limit locking_mode max_page_count mmap_size page_count
      secure_delete soft_heap_limit threads wal_autocheckpoint`),
    bare: 'read',
    withArgument: 'ignored',
    echoes: true,
    note: 'the server manages storage and memory; the response is the value in force',
  },
  {
    names: splitNames(`auto_vacuum automatic_index cache_size cache_spill cell_size_check
      checkpoint_fullfsync count_changes empty_result_callbacks encoding full_column_names
      fullfsync page_size read_uncommitted reverse_unordered_selects schema_version
      short_column_names synchronous temp_store trusted_schema`),
    bare: 'read',
    withArgument: 'ignored',
    note: 'the server sets it, to the same value on every node',
  },
  {
    names: splitNames('incremental_vacuum shrink_memory wal_checkpoint'),
    bare: 'ignored',
    withArgument: 'ignored',
    note: 'the server manages memory and checkpoints; send VACUUM to reclaim free pages',
  },
  {
    names: splitNames('optimize'),
    bare: 'ignored',
    withArgument: 'ignored',
    note: 'it gathers no statistics; send ANALYZE, or set db.autoOptimize, which is off by default',
  },
  {
    names: splitNames('case_sensitive_like'),
    bare: 'ignored',
    withArgument: 'refused',
    alwaysOff: true,
    note: 'it would corrupt indexes and constraints that use LIKE',
    hint: 'use GLOB for case-sensitive matching',
  },
  {
    names: splitNames('ignore_check_constraints'),
    bare: 'read',
    withArgument: 'refused',
    alwaysOff: true,
    note: 'it would store rows that fail the integrity check',
    hint: 'correct the rows, or drop the constraint',
  },
  {
    names: splitNames('query_only'),
    bare: 'read',
    withArgument: 'refused',
    alwaysOff: true,
    note: 'it could not protect later requests',
    hint: 'use /db/query, or a user without the execute permission',
  },
  {
    names: splitNames('writable_schema'),
    bare: 'read',
    withArgument: 'ignored',
    note: 'an UPDATE of sqlite_schema is always checked, and may change only column types, NOT NULL and literal defaults',
  },
  {
    names: splitNames('data_store_directory temp_store_directory'),
    bare: 'refused',
    withArgument: 'refused',
    note: "it reaches the server's file system",
    hint: 'remove the statement',
  },
];

const ruleByName = new Map(pragmaRules.flatMap((rule) => rule.names.map((name) => [name, rule])));

/** The rule for a lower-case name; undefined for a pragma that SQLite does not have. */
export const pragmaRuleOf = (name: string): PragmaRule | undefined => ruleByName.get(name);

/**
 * What the rows of a pragma tell a user with table rules.
 *
 * - `settings`: nothing about any table.
 * - `structure`: the definition of the table or index in its argument, or without one, of all.
 * - `data`: something that depends on the rows of tables.
 */
export type Disclosure = 'settings' | 'structure' | 'data';

const structurePragmas = splitNames(
  'foreign_key_list index_info index_list index_xinfo table_info table_list table_xinfo',
);
const dataPragmas = splitNames(
  'data_version foreign_key_check freelist_count integrity_check page_count quick_check',
);

/** For the name of a pragma's table, such as `pragma_user_version`. Otherwise undefined. */
export const disclosureOf = (table: string): Disclosure | undefined => {
  const name = /^pragma_(\w+)$/i.exec(table)?.[1]?.toLowerCase() ?? '';
  if (!ruleByName.has(name)) return undefined;
  if (dataPragmas.includes(name)) return 'data';
  return structurePragmas.includes(name) ? 'structure' : 'settings';
};

/** A classified PRAGMA statement. */
export interface Pragma {
  /** Lower case, without quotes or schema. */
  readonly name: string;
  /** Lower case, without quotes; undefined if the statement has none. */
  readonly argument: string | undefined;
  readonly treatment: Treatment;
}

/** Reads a lower-case argument as sqlite3GetBoolean() does: anything unknown is off. */
export const isPragmaOn = (argument: string): boolean => {
  const digits = /^(?:0x[\da-f]+|\d+)/.exec(argument)?.[0];
  if (digits === undefined) return ['on', 'yes', 'true'].includes(argument);
  return Number(digits) < 2 ** 31 && Number(digits) % 256 !== 0;
};

/** Classifies a pragma. An unknown name is ignored, as in SQLite. */
export const classifyPragma = (name: string, argument: string | undefined): Pragma => {
  const rule = ruleByName.get(name);
  if (rule === undefined) return { name, argument, treatment: 'ignored' };
  if (argument === undefined) return { name, argument, treatment: rule.bare };
  const staysOff = rule.alwaysOff === true && !isPragmaOn(argument);
  return { name, argument, treatment: staysOff ? 'ignored' : rule.withArgument };
};
