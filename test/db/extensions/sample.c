/* An extension with what real ones have: pure, impure, aggregate, writing and crashing functions,
** a replacement of a built-in function, and modules with and without storage. */
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>
#include "sqlite3ext.h"
SQLITE_EXTENSION_INIT1

#define FUNCTION(name) static void name(sqlite3_context *context, int count, sqlite3_value **values)

FUNCTION(twice) { sqlite3_result_int64(context, 2 * sqlite3_value_int64(values[0])); }

FUNCTION(processId) { sqlite3_result_int(context, getpid()); }

/* Crashes in the children of one process. */
FUNCTION(crashBelow) {
  if (getppid() == sqlite3_value_int(values[0])) raise(SIGSEGV);
  sqlite3_result_int(context, 1);
}

FUNCTION(touchFile) {
  close(creat((const char *)sqlite3_value_text(values[0]), 0600));
  sqlite3_result_value(context, values[0]);
}

FUNCTION(runSql) {
  const char *sql = (const char *)sqlite3_value_text(values[0]);
  int code = sqlite3_exec(sqlite3_context_db_handle(context), sql, 0, 0, 0);
  if (code != SQLITE_OK) sqlite3_result_error_code(context, code);
}

FUNCTION(countStep) { ++*(int *)sqlite3_aggregate_context(context, sizeof(int)); }

static void countFinal(sqlite3_context *context) {
  sqlite3_result_int(context, *(int *)sqlite3_aggregate_context(context, sizeof(int)));
}

/* A table with the rows 1, 2 and 3. With an argument, it also creates a table. */
typedef struct { sqlite3_vtab_cursor base; int row; } Cursor;

static int connectTable(sqlite3 *db, void *data, int count, const char *const *arguments,
                        sqlite3_vtab **table, char **error) {
  if (count > 3) sqlite3_exec(db, "CREATE TABLE IF NOT EXISTS storage(a)", 0, 0, 0);
  *table = memset(sqlite3_malloc(sizeof **table), 0, sizeof **table);
  return sqlite3_declare_vtab(db, "CREATE TABLE x(value)");
}
static int plan(sqlite3_vtab *table, sqlite3_index_info *info) { return SQLITE_OK; }
static int freeTable(sqlite3_vtab *table) { sqlite3_free(table); return SQLITE_OK; }
static int openCursor(sqlite3_vtab *table, sqlite3_vtab_cursor **cursor) {
  *cursor = sqlite3_malloc(sizeof(Cursor));
  return SQLITE_OK;
}
static int closeCursor(sqlite3_vtab_cursor *cursor) { sqlite3_free(cursor); return SQLITE_OK; }
static int first(sqlite3_vtab_cursor *cursor, int number, const char *text, int count,
                 sqlite3_value **values) {
  ((Cursor *)cursor)->row = 1;
  return SQLITE_OK;
}
static int next(sqlite3_vtab_cursor *cursor) { ((Cursor *)cursor)->row++; return SQLITE_OK; }
static int atEnd(sqlite3_vtab_cursor *cursor) { return ((Cursor *)cursor)->row > 3; }
static int column(sqlite3_vtab_cursor *cursor, sqlite3_context *context, int at) {
  sqlite3_result_int(context, ((Cursor *)cursor)->row);
  return SQLITE_OK;
}
static int rowid(sqlite3_vtab_cursor *cursor, sqlite3_int64 *id) {
  *id = ((Cursor *)cursor)->row;
  return SQLITE_OK;
}
static int update(sqlite3_vtab *table, int count, sqlite3_value **values, sqlite3_int64 *id) {
  return SQLITE_OK;
}

static const sqlite3_module threeRows = {
  0, connectTable, connectTable, plan, freeTable, freeTable, openCursor, closeCursor,
  first, next, atEnd, column, rowid, update,
};

int sqlite3_sample_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  SQLITE_EXTENSION_INIT2(api);
  const int pure = SQLITE_UTF8 | SQLITE_DETERMINISTIC;
  sqlite3_create_function(db, "twice", 1, pure, 0, twice, 0, 0);
  sqlite3_create_function(db, "unlisted", 1, pure, 0, twice, 0, 0);
  sqlite3_create_function(db, "abs", 1, pure, 0, twice, 0, 0);
  sqlite3_create_function(db, "process_id", 0, pure, 0, processId, 0, 0);
  sqlite3_create_function(db, "crash_below", 1, SQLITE_UTF8, 0, crashBelow, 0, 0);
  sqlite3_create_function(db, "run_sql", 1, SQLITE_UTF8, 0, runSql, 0, 0);
  sqlite3_create_function(db, "touch_file", 1, pure, 0, touchFile, 0, 0);
  sqlite3_create_function(db, "tally", 1, pure, 0, 0, countStep, countFinal);
  sqlite3_create_module(db, "three", &threeRows, 0);
  sqlite3_create_module(db, "local_three", &threeRows, 0);
  return sqlite3_create_module(db, "unlisted_three", &threeRows, 0);
}
