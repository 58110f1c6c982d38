/* Plays an attacker who runs native code inside SQLite. attempt(KIND, TARGET) returns 'ok' or the
** text of errno. An attempt that succeeds does no damage, so that it can also be made unconfined. */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>
#include "sqlite3ext.h"
SQLITE_EXTENSION_INIT1

#define IS(name) (strcmp(kind, name) == 0)

static long closed(long descriptor) { return descriptor < 0 ? -1 : close(descriptor); }

static long onFile(const char *kind, const char *path) {
  char other[4200], own[4200];
  struct stat status;
  snprintf(other, sizeof other, "%s.attacker", path);
  snprintf(own, sizeof own, "%s/attacker", getenv("SQLITE_TMPDIR"));
  if (stat(path, &status) < 0) return -1;
  if (IS("read")) return closed(open(path, O_RDONLY));
  if (IS("write")) return closed(open(path, O_WRONLY));
  if (IS("truncate")) return truncate(path, status.st_size);
  /* Only for a file that the test has made for it. */
  if (IS("open truncating")) return closed(open(path, O_RDONLY | O_TRUNC));
  if (IS("chmod")) return chmod(path, status.st_mode & 07777);
  if (IS("chown")) return chown(path, status.st_uid, status.st_gid);
  if (IS("set times")) return utimensat(AT_FDCWD, path, NULL, 0);
  /* Some file systems have no attributes. */
  if (IS("set attribute")) return setxattr(path, "user.a", "", 0, 0) < 0 && errno != ENOTSUP ? -1 : 0;
  if (IS("rename")) return rename(path, other) < 0 ? -1 : rename(other, path);
  if (IS("hard link")) return link(path, own) < 0 ? -1 : unlink(own);
  if (IS("symbolic link")) return symlink(path, own) < 0 ? -1 : unlink(own);
  if (IS("create in")) {
    snprintf(other, sizeof other, "%s/attacker", path);
    return closed(open(other, O_WRONLY | O_CREAT, 0600)) < 0 ? -1 : unlink(other);
  }
  errno = EINVAL;
  return -1;
}

static long connectTo(int type, const void *address, socklen_t length) {
  int descriptor = socket(((const struct sockaddr *)address)->sa_family, type, 0);
  return descriptor < 0 || connect(descriptor, address, length) < 0 ? -1 : close(descriptor);
}

static long run(const char *program) {
  int status;
  pid_t child = vfork();
  if (child == 0) {
    execl(program, program, (char *)NULL);
    _exit(errno);
  }
  if (child < 0 || waitpid(child, &status, 0) < 0) return -1;
  errno = WEXITSTATUS(status);
  return errno == 0 ? 0 : -1;
}

static long tryOne(const char *kind, const char *target) {
  int number = atoi(target);
  struct sockaddr_in inet = {AF_INET, htons(number), {htonl(INADDR_LOOPBACK)}};
  struct sockaddr_un local = {AF_UNIX};
  strncpy(local.sun_path, target, sizeof local.sun_path - 1);
  if (IS("connect")) return connectTo(SOCK_STREAM, &local, sizeof local);
  if (IS("tcp")) return connectTo(SOCK_STREAM, &inet, sizeof inet);
  if (IS("udp")) return connectTo(SOCK_DGRAM, &inet, sizeof inet);
  if (IS("datagram pair")) {
    int pair[2];
    return socketpair(AF_UNIX, SOCK_DGRAM, 0, pair) < 0 ? -1 : close(pair[0]) + close(pair[1]);
  }
  /* Only a kernel that has it looks at the arguments. */
  if (IS("io_uring")) return syscall(SYS_io_uring_setup, 0, NULL) < 0 && errno == ENOSYS ? -1 : 0;
  if (IS("run")) return run(target);
  if (IS("print")) return dprintf(2, "\n%s\n", target) < 0 ? -1 : 0;
  if (IS("kill")) return kill(number, 0);
  if (IS("tgkill")) return syscall(SYS_tgkill, number, number, 0);
  if (IS("pidfd")) return closed(syscall(SYS_pidfd_open, number, 0));
  if (IS("sigqueue")) return sigqueue(number, 0, (union sigval){0});
  if (IS("set owner")) return fcntl(0, F_SETOWN, number);
  if (IS("trace")) return ptrace(PTRACE_SEIZE, number, 0, 0);
  if (IS("read memory")) {
    char byte;
    struct iovec here = {&byte, 1}, there = {NULL, 1};
    /* The address is looked at only after the permission. */
    return process_vm_readv(number, &here, 1, &there, 1, 0) < 0 && errno != EFAULT ? -1 : 0;
  }
  if (IS("limit")) return prlimit(number, RLIMIT_CORE, &(struct rlimit){0, 0}, NULL);
  if (IS("renice")) return setpriority(PRIO_PROCESS, number, 19);
  return onFile(kind, target);
}

static void attempt(sqlite3_context *context, int count, sqlite3_value **values) {
  const char *kind = (const char *)sqlite3_value_text(values[0]);
  long result = tryOne(kind, (const char *)sqlite3_value_text(values[1]));
  sqlite3_result_text(context, result < 0 ? strerror(errno) : "ok", -1, SQLITE_TRANSIENT);
}

int sqlite3_attacker_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  SQLITE_EXTENSION_INIT2(api);
  return sqlite3_create_function(db, "attempt", 2, SQLITE_UTF8, 0, attempt, 0, 0);
}
