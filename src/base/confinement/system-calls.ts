// The system calls that a confined process may make, and their seccomp filter. All others fail with
// ENOSYS, so that a C library falls back as on an older kernel.
//
// Landlock does not cover a file's mode, owner, times and attributes, so no call here changes them.
import { type SystemCall, systemCallNumber } from '#base/io/system-call-numbers.ts';

/** The low 32 bits of an argument, after the mask, must be one of the values. */
interface Condition {
  readonly argument: number;
  readonly mask?: number;
  readonly oneOf: readonly number[];
}

type Rule = SystemCall | readonly [SystemCall, ...Condition[]];

// biome-ignore format: one group of calls per paragraph
const harmless: readonly SystemCall[] = [
  // Open descriptors.
  'read', 'write', 'readv', 'writev', 'pread64', 'pwrite64', 'preadv', 'pwritev', 'lseek', 'close',
  'dup', 'dup2', 'dup3', 'pipe', 'pipe2', 'fsync', 'fdatasync', 'ftruncate', 'fadvise64',
  'getdents64', 'getsockname', 'getpeername', 'getsockopt', 'shutdown',
  // Paths. Landlock decides which can be changed or executed.
  'stat', 'lstat', 'fstat', 'newfstatat', 'statx', 'statfs', 'fstatfs', 'access', 'faccessat',
  'faccessat2', 'readlink', 'readlinkat', 'getcwd', 'mkdir', 'mkdirat', 'rmdir', 'unlink',
  'unlinkat', 'rename', 'renameat', 'renameat2', 'link', 'linkat', 'execve',
  // Memory.
  'brk', 'mmap', 'munmap', 'mremap', 'mprotect', 'madvise', 'msync', 'membarrier', 'memfd_create',
  'pkey_alloc', 'pkey_free', 'pkey_mprotect',
  // Threads and signal handlers.
  'futex', 'set_robust_list', 'set_tid_address', 'rseq', 'arch_prctl', 'sched_yield',
  'sched_getaffinity', 'sched_getparam', 'sched_getscheduler', 'sched_get_priority_min',
  'sched_get_priority_max', 'getcpu', 'rt_sigaction', 'rt_sigprocmask', 'rt_sigreturn',
  'sigaltstack', 'restart_syscall', 'exit', 'exit_group',
  // Events and time.
  'epoll_create1', 'epoll_ctl', 'epoll_wait', 'epoll_pwait', 'eventfd2', 'poll', 'ppoll',
  'nanosleep', 'clock_nanosleep', 'clock_gettime', 'clock_getres', 'gettimeofday', 'time',
  // Facts about this process and the machine.
  'getpid', 'getppid', 'gettid', 'getuid', 'geteuid', 'getgid', 'getegid', 'getgroups', 'getpgrp',
  'getpgid', 'capget', 'getrusage', 'times', 'getrlimit', 'getpriority', 'sysinfo', 'uname',
  'getrandom',
];

/** O_TRUNC (0x200) needs a mode that writes: before Linux 6.2, Landlock checks only the mode. */
const openFlags = { mask: 0x203, oneOf: [0, 1, 2, 0x201, 0x202] };
/** Duplicates, flags and locks. Not F_SETOWN or leases, which send signals. */
const fcntlCommands = [0, 1, 2, 3, 4, 5, 6, 7, 36, 37, 38, 1030];
/** TCGETS, FIONREAD, FIONBIO, FIONCLEX and FIOCLEX. */
const ioctlRequests = [0x5401, 0x541b, 0x5421, 0x5450, 0x5451];
/** PR_SET_NAME, PR_GET_NAME and PR_SET_NO_NEW_PRIVS. */
const prctlOptions = [15, 16, 38];
const cloneThread = 0x1_0000;
const cloneNamespaces = 0x7e02_0000;
const [inet, inet6, stream] = [2, 10, 1];

const everyProcess: readonly Rule[] = [
  ...harmless,
  ['open', { argument: 1, ...openFlags }],
  ['openat', { argument: 2, ...openFlags }],
  ['fcntl', { argument: 1, oneOf: fcntlCommands }],
  ['ioctl', { argument: 1, oneOf: ioctlRequests }],
  ['prctl', { argument: 0, oneOf: prctlOptions }],
  // Zero means the caller.
  ['prlimit64', { argument: 0, oneOf: [0] }],
  ['setpriority', { argument: 0, oneOf: [0] }, { argument: 1, oneOf: [0] }],
];

const workerRules = (pid: number): readonly Rule[] => [
  ['clone', { argument: 0, mask: cloneThread | cloneNamespaces, oneOf: [cloneThread] }],
  ['kill', { argument: 0, oneOf: [pid] }],
  ['tgkill', { argument: 0, oneOf: [pid] }],
];

// biome-ignore format: one group of calls per paragraph
const serverRules: readonly Rule[] = [
  // No Unix sockets, except for connected pairs, which cannot reach the admin socket.
  ['socket', { argument: 0, oneOf: [inet, inet6] }],
  ['socketpair', { argument: 1, mask: 0xf, oneOf: [stream] }],
  'bind', 'listen', 'accept', 'accept4', 'connect', 'setsockopt', 'sendto', 'sendmsg', 'sendmmsg',
  'recvfrom', 'recvmsg',
  // Children, and their own confinement. Landlock keeps signals among them.
  ['clone', { argument: 0, mask: cloneNamespaces, oneOf: [0] }],
  'fork', 'vfork', 'wait4', 'setsid', 'kill', 'tgkill', 'umask', 'setrlimit', 'seccomp',
  'landlock_create_ruleset', 'landlock_add_rule', 'landlock_restrict_self',
];

/** Classic BPF: operation, operand, and the instructions to skip if a comparison holds or fails. */
type Instruction = readonly [code: number, operand: number, ifTrue?: number, ifFalse?: number];

const [load, and, jumpIfEqual, exit] = [0x20, 0x54, 0x15, 0x06];
const allow: Instruction = [exit, 0x7fff_0000];
const failWithEnosys: Instruction = [exit, 0x5_0000 | 38];
/** Offsets in `struct seccomp_data`. */
const offsets = { number: 0, architecture: 4, arguments: 16 };

const check = ({ argument, mask = 0xffff_ffff, oneOf }: Condition): readonly Instruction[] => [
  [load, offsets.arguments + 8 * argument],
  [and, mask],
  ...oneOf.map((value, at): Instruction => [jumpIfEqual, value, oneOf.length - at]),
  failWithEnosys,
];

const compile = (rule: Rule): readonly Instruction[] => {
  const [name, ...conditions] = typeof rule === 'string' ? [rule] : rule;
  const number = systemCallNumber(name, process.arch);
  if (number === undefined) return [];
  const body = [...conditions.flatMap(check), allow];
  return [[jumpIfEqual, number, 0, body.length], ...body];
};

/** The filter for this process, as an array of `struct sock_filter`. */
export const systemCallFilter = (isServer: boolean): Buffer => {
  const rules = [...everyProcess, ...(isServer ? serverRules : workerRules(process.pid))];
  const program: readonly Instruction[] = [
    // A process can also make the calls of the 32-bit architecture, which have other numbers.
    [load, offsets.architecture],
    [jumpIfEqual, process.arch === 'x64' ? 0xc000_003e : 0xc000_00b7, 1],
    failWithEnosys,
    [load, offsets.number],
    ...rules.flatMap(compile),
    failWithEnosys,
  ];
  const bytes = Buffer.alloc(8 * program.length);
  for (const [at, [code, operand, ifTrue = 0, ifFalse = 0]] of program.entries()) {
    bytes.writeUInt16LE(code, 8 * at);
    bytes.writeUInt8(ifTrue, 8 * at + 2);
    bytes.writeUInt8(ifFalse, 8 * at + 3);
    bytes.writeUInt32LE(operand, 8 * at + 4);
  }
  return bytes;
};
