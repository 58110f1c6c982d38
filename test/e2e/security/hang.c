/* An extension whose function hang() never returns, and takes almost no CPU time. */
#include <unistd.h>
#include "sqlite3ext.h"
SQLITE_EXTENSION_INIT1

static void hang(sqlite3_context *context, int count, sqlite3_value **values) {
  /* It stands for a long statement. In one endless wait, the writer would count as stalled. */
  for (;;) usleep(20000);
}

int sqlite3_hang_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  SQLITE_EXTENSION_INIT2(api);
  return sqlite3_create_function(db, "hang", 0, SQLITE_UTF8 | SQLITE_DETERMINISTIC, 0, hang, 0, 0);
}
