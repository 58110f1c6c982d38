// The PRAGMAs that statements may use: those that only look at the schema or at a constant of the
// file. Every other one changes a setting for whoever comes next, often while it is only prepared.

/**
 * Open later than the others: an older version refuses them in an entry of the log, and with them a
 * whole transaction. So none gets there (see `Verdict.onlyInQueries`).
 */
const aboutSchemaLater = ['pragma_list', 'integrity_check', 'quick_check'];
const valuesToReadLater = [
  'analysis_limit',
  'auto_vacuum',
  'automatic_index',
  'busy_timeout',
  'cache_size',
  'cache_spill',
  'cell_size_check',
  'checkpoint_fullfsync',
  'defer_foreign_keys',
  'fullfsync',
  'ignore_check_constraints',
  'journal_size_limit',
  'legacy_alter_table',
  'locking_mode',
  'max_page_count',
  'mmap_size',
  'recursive_triggers',
  'reverse_unordered_selects',
  'secure_delete',
  'synchronous',
  'temp_store',
  'threads',
  'trusted_schema',
  'wal_autocheckpoint',
  'writable_schema',
];
const later = new Set([
  ...[...aboutSchemaLater, ...valuesToReadLater].map((name) => `pragma_${name}`),
  // There the writer has objects of its own.
  ...['sqlite_temp_schema', 'sqlite_temp_master'],
]);

/** About an object of the schema; the name is an argument. */
const aboutSchema = new Set([
  'table_info',
  'table_xinfo',
  'table_list',
  'index_list',
  'index_info',
  'index_xinfo',
  'foreign_key_list',
  'foreign_key_check',
  'collation_list',
  'function_list',
  'module_list',
  'compile_options',
  ...aboutSchemaLater,
]);

/** Of these the whole database may have to be read. */
const readingAll = new Set([
  'pragma_foreign_key_check',
  'pragma_integrity_check',
  'pragma_quick_check',
]);

/** Values that can be read without an argument; with one they would be set. */
const valuesToRead = new Set([
  'user_version',
  'application_id',
  'encoding',
  'page_count',
  'page_size',
  'freelist_count',
  'schema_version',
  'foreign_keys',
  'journal_mode',
  'query_only',
  'data_version',
  // SQLAlchemy asks for it on every new connection.
  'read_uncommitted',
  ...valuesToReadLater,
]);

/**
 * Of these the rows depend on one object of the schema and nothing else. Not so of `table_info`:
 * SQLite may have drawn the names of a view's columns at random.
 */
const inWrites = new Set(['pragma_index_info', 'pragma_index_xinfo', 'pragma_foreign_key_list']);

/**
 * Whether a table-valued PRAGMA (lower case) shows what may differ between nodes: their build, or
 * the order of things in memory.
 */
export const variesByNode = (table: string): boolean =>
  table.startsWith('pragma_') && !inWrites.has(table);

/** Whether to read this table (lower case) may take as long as reading the whole database. */
export const readsEverything = (table: string): boolean => readingAll.has(table);

/** Whether no entry of the log may read this table (lower case). */
export const onlyInQueries = (table: string): boolean => later.has(table);

/** Whether a PRAGMA of this name (lower case) shows the object of the schema that it names. */
export const looksAtSchema = (name: string): boolean => aboutSchema.has(name);

/** Whether a PRAGMA of this name (lower case) may run, with or without an argument. */
export const pragmaAllowed = (name: string, withArgument: boolean): boolean =>
  aboutSchema.has(name) || (!withArgument && valuesToRead.has(name));
