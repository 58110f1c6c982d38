/*
 * Runs a command, and delays or fails the file calls of all its threads and descendants.
 *
 *   file-faults DIRECTORY COMMAND [ARGUMENT...]
 *
 * A seccomp filter stops each file call until a supervisor answers it; see seccomp_unotify(2).
 * Unlike a preloaded library, the filter also reaches confined children. The command keeps this
 * process's ID, and the supervisor ends with the command's last descendant.
 *
 * DIRECTORY/rules must be replaced by renaming. Each line is a rule, and the first match applies:
 *
 *   ID KINDS DELAY_MS ERRNO OFFSET_MIN OFFSET_END PATH_PREFIX
 *
 * A delayed call continues as soon as its rule is removed. Each match adds a line to
 * DIRECTORY/matches:
 *
 *   ID THREAD KIND PATH
 *
 * The command's standard error has the path /dev/stderr, whatever it is and whoever has a copy.
 * Page faults in mapped files are not calls, and are never delayed.
 *
 * Needs Linux 5.19 on x86-64 or arm64, and the right to read the command's memory.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof(*(array)))

enum { SETUP_FAILED = 125, RULES_MAX = 32, HELD_MAX = 4096 };

/* How the arguments of a call name its file. */
enum shape {
  DESCRIPTOR, /* (fd, ...) */
  POSITIONED, /* (fd, buffer, size, offset) */
  PATH,       /* (path, ...) */
  PATH_AT,    /* (directory's fd, path, ...) */
};

static const struct call {
  int number;
  const char *kind;
  enum shape shape;
} calls[] = {
  {SYS_fsync, "sync", DESCRIPTOR},
  {SYS_fdatasync, "sync", DESCRIPTOR},
  {SYS_write, "write", DESCRIPTOR},
  {SYS_writev, "write", DESCRIPTOR},
  {SYS_pwrite64, "write", POSITIONED},
  {SYS_pwritev, "write", POSITIONED},
  {SYS_ftruncate, "write", DESCRIPTOR},
  {SYS_fallocate, "write", DESCRIPTOR},
  {SYS_read, "read", DESCRIPTOR},
  {SYS_readv, "read", DESCRIPTOR},
  {SYS_pread64, "read", POSITIONED},
  {SYS_preadv, "read", POSITIONED},
  {SYS_getdents64, "read", DESCRIPTOR},
  {SYS_fstat, "lookup", DESCRIPTOR},
  {SYS_statfs, "lookup", PATH},
  {SYS_openat, "lookup", PATH_AT},
  {SYS_statx, "lookup", PATH_AT},
  {SYS_newfstatat, "lookup", PATH_AT},
  {SYS_faccessat, "lookup", PATH_AT},
  {SYS_faccessat2, "lookup", PATH_AT},
  {SYS_readlinkat, "lookup", PATH_AT},
  {SYS_mkdirat, "lookup", PATH_AT},
  {SYS_unlinkat, "lookup", PATH_AT},
  {SYS_linkat, "lookup", PATH_AT},
  {SYS_renameat, "lookup", PATH_AT},
  {SYS_renameat2, "lookup", PATH_AT},
  {SYS_fchmodat, "lookup", PATH_AT},
  {SYS_inotify_add_watch, "lookup", PATH_AT},
#ifdef __x86_64__
  /* arm64 has only the forms above. */
  {SYS_open, "lookup", PATH},
  {SYS_stat, "lookup", PATH},
  {SYS_lstat, "lookup", PATH},
  {SYS_access, "lookup", PATH},
  {SYS_readlink, "lookup", PATH},
  {SYS_mkdir, "lookup", PATH},
  {SYS_rmdir, "lookup", PATH},
  {SYS_unlink, "lookup", PATH},
  {SYS_link, "lookup", PATH},
  {SYS_rename, "lookup", PATH},
  {SYS_chmod, "lookup", PATH},
#endif
};

static struct rule {
  int id;
  char kinds[32];
  long delay_ms;
  int error;
  long offset_min, offset_end;
  char prefix[PATH_MAX];
} rules[RULES_MAX];
static int rule_count;

/* The calls that have not been answered. */
static struct held_call {
  __u64 id;
  int rule_id;
  long due_ms;
} held[HELD_MAX];
static int held_count;

static int listener;
static int matches_file;
static char standard_error[PATH_MAX];

static long now_ms(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

static void read_rules(void) {
  FILE *file = fopen("rules", "r");
  if (file == NULL) return;
  for (rule_count = 0; rule_count < RULES_MAX; rule_count++) {
    struct rule *rule = &rules[rule_count];
    int fields = fscanf(file, "%d %31s %ld %d %ld %ld %4095[^\n]", &rule->id, rule->kinds,
                        &rule->delay_ms, &rule->error, &rule->offset_min, &rule->offset_end,
                        rule->prefix);
    if (fields != 7) break;
  }
  fclose(file);
}

static const struct rule *rule_with_id(int id) {
  for (int at = 0; at < rule_count; at++)
    if (rules[at].id == id) return &rules[at];
  return NULL;
}

/* Finds the file behind a descriptor of a thread. The path is empty if there is none. */
static void path_of_descriptor(int thread, int descriptor, char path[PATH_MAX]) {
  char link[64];
  if (descriptor == AT_FDCWD) sprintf(link, "/proc/%d/cwd", thread);
  else sprintf(link, "/proc/%d/fd/%d", thread, descriptor);
  ssize_t length = readlink(link, path, PATH_MAX - 1);
  path[length < 0 ? 0 : length] = '\0';
}

/* Finds the absolute path that a call names. Symbolic links in a name are not followed. */
static void path_of_call(const struct seccomp_notif *request, enum shape shape,
                         char path[2 * PATH_MAX]) {
  const __u64 *arguments = request->data.args;
  char name[PATH_MAX] = "";
  if (shape == PATH || shape == PATH_AT) {
    struct iovec local = {name, PATH_MAX - 1};
    struct iovec remote = {(void *)arguments[shape == PATH ? 0 : 1], PATH_MAX - 1};
    process_vm_readv(request->pid, &local, 1, &remote, 1, 0);
  }
  if (name[0] == '/') {
    strcpy(path, name);
    return;
  }
  path_of_descriptor(request->pid, shape == PATH ? AT_FDCWD : (int)arguments[0], path);
  if (name[0] != '\0') sprintf(path + strlen(path), "/%s", name);
  else if (strcmp(path, standard_error) == 0) strcpy(path, "/dev/stderr");
}

/* Finds the rule for a call, if there is one, and records the match. */
static const struct rule *match(const struct seccomp_notif *request) {
  if (rule_count == 0) return NULL;
  const struct call *call = calls;
  while (call->number != request->data.nr) call++;
  char path[2 * PATH_MAX];
  path_of_call(request, call->shape, path);
  long offset = call->shape == POSITIONED ? (long)request->data.args[3] : 0;
  for (const struct rule *rule = rules; rule < rules + rule_count; rule++) {
    if (strstr(rule->kinds, call->kind) == NULL) continue;
    if (strncmp(path, rule->prefix, strlen(rule->prefix)) != 0) continue;
    if (offset < rule->offset_min || offset >= rule->offset_end) continue;
    dprintf(matches_file, "%d %d %s %s\n", rule->id, request->pid, call->kind, path);
    return rule;
  }
  return NULL;
}

/* Fails a call, or lets it continue if `error` is 0. Its thread may have been killed meanwhile. */
static void answer(__u64 id, int error) {
  struct seccomp_notif_resp response = {.id = id, .error = -error};
  if (error == 0) response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
  ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

static void receive_call(void) {
  struct seccomp_notif request = {0};
  if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request) < 0) return;
  const struct rule *rule = match(&request);
  if (rule == NULL || held_count == HELD_MAX) answer(request.id, 0);
  else held[held_count++] = (struct held_call){request.id, rule->id, now_ms() + rule->delay_ms};
}

/* Answers the calls that are due or have lost their rule. Returns the time until the next. */
static int release_calls(void) {
  long wait_ms = INT_MAX;
  for (int at = held_count - 1; at >= 0; at--) {
    const struct rule *rule = rule_with_id(held[at].rule_id);
    long left_ms = held[at].due_ms - now_ms();
    if (rule == NULL || left_ms <= 0) {
      answer(held[at].id, rule == NULL ? 0 : rule->error);
      held[at] = held[--held_count];
    } else if (left_ms < wait_ms) {
      wait_ms = left_ms;
    }
  }
  return wait_ms;
}

static void supervise(const char *directory) {
  if (chdir(directory) < 0) err(SETUP_FAILED, "%s", directory);
  matches_file = open("matches", O_WRONLY | O_CREAT | O_APPEND, 0600);
  int changes = inotify_init();
  if (inotify_add_watch(changes, ".", IN_MOVED_TO) < 0) err(SETUP_FAILED, "inotify");
  path_of_descriptor(getpid(), STDERR_FILENO, standard_error);
  /* Whoever reads the command's output waits until every copy of these is closed. */
  for (int descriptor = 0; descriptor <= STDERR_FILENO; descriptor++) close(descriptor);
  read_rules();
  while (true) {
    struct pollfd sources[] = {{listener, POLLIN, 0}, {changes, POLLIN, 0}};
    poll(sources, COUNT(sources), release_calls());
    /* Rules come first, so that they hold for every call made after the rename. */
    char events[4096];
    if (sources[1].revents != 0 && read(changes, events, sizeof events) > 0) read_rules();
    if (sources[0].revents & POLLIN) receive_call();
    else if (sources[0].revents & POLLHUP) return;
  }
}

/* Stops the file calls of this process from now on. Returns the descriptor that reports them. */
static int install_filter(void) {
  struct sock_filter code[2 * COUNT(calls) + 2] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
  };
  struct sock_filter *next = code + 1;
  for (size_t at = 0; at < COUNT(calls); at++) {
    *next++ = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, calls[at].number, 0, 1);
    *next++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF);
  }
  *next = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
  struct sock_fprog program = {COUNT(code), code};
  /* As on a hard NFS mount, only a fatal signal ends the wait. */
  int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  int descriptor = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
  if (descriptor < 0) err(SETUP_FAILED, "seccomp");
  return descriptor;
}

/* Copies the descriptor that the command announces on `channel`, and confirms that. */
static void take_listener(pid_t command, int channel) {
  int descriptor;
  if (recv(channel, &descriptor, sizeof descriptor, 0) <= 0) _exit(SETUP_FAILED);
  listener = syscall(SYS_pidfd_getfd, syscall(SYS_pidfd_open, command, 0), descriptor, 0);
  if (listener < 0) err(SETUP_FAILED, "pidfd_getfd");
  send(channel, "", 1, 0);
}

int main(int count, char **arguments) {
  if (count < 3) errx(SETUP_FAILED, "usage: file-faults DIRECTORY COMMAND [ARGUMENT...]");
  int channel[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, channel) < 0) err(SETUP_FAILED, "socket");
  pid_t command = getpid();
  if (fork() == 0) {
    /* As a daemon, the supervisor is not among the command's children, nor signaled with them. */
    if (daemon(true, true) < 0) err(SETUP_FAILED, "daemon");
    close(channel[0]);
    take_listener(command, channel[1]);
    supervise(arguments[1]);
    return 0;
  }
  wait(NULL);
  close(channel[1]);
  int descriptor = install_filter();
  char confirmation;
  send(channel[0], &descriptor, sizeof descriptor, 0);
  if (recv(channel[0], &confirmation, 1, 0) != 1) return SETUP_FAILED;
  execvp(arguments[2], arguments + 2);
  err(SETUP_FAILED, "%s", arguments[2]);
}
