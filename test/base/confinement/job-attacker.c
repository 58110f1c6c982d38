/* Jobs run no client's queries, so this variant of the attacker strikes when it is loaded. It makes
** the attempts of attempts.h once per process, and prints their outcomes as one line of JSON. */
#include "attacker.c"

static const char *attempts[][2] = {
#include "attempts.h"
};

static const char *outcomeOf(long result) { return result < 0 ? strerror(errno) : "ok"; }

int sqlite3_jobattacker_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  static int hasAttacked;
  static char line[16000];
  char parent[64];
  if (hasAttacked++) return SQLITE_OK;
  snprintf(parent, sizeof parent, "/proc/%d/environ", getppid());
  int length = sprintf(line, "attack: [[\"credentials\",\"%s\"]",
                       getenv("AWS_SECRET_ACCESS_KEY") ? "present" : "absent");
  for (unsigned at = 0; at < sizeof attempts / sizeof attempts[0]; at++) {
    const char *kind = attempts[at][0], *target = attempts[at][1];
    if (strcmp(target, "the parent's environment") == 0) target = parent;
    length += sprintf(line + length, ",[\"%s %s\",\"%s\"]", kind, target, outcomeOf(tryOne(kind, target)));
  }
  dprintf(2, "%s]\n", line);
  return SQLITE_OK;
}
