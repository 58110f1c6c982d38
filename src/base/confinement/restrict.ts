// Restricts the calling thread and whatever it executes. See landlock(7), seccomp(2) and capset(2).
import { closeSync, existsSync, fstatSync, openSync, readdirSync } from 'node:fs';
import { systemErrorCode } from '#base/io/file-system.ts';
import { addressOf, systemCall } from '#base/io/system-call.ts';
import { systemCallFilter } from './system-calls.ts';

/** LANDLOCK_ACCESS_FS_*. */
const [execute, writeFile, readFile, readDirectory, removeDirectory, removeFile] = [
  1, 2, 4, 8, 16, 32,
];
const [makeDirectory, makeFile, refer, truncate] = [1 << 7, 1 << 8, 1 << 13, 1 << 14];

const clear = readDirectory | removeDirectory | removeFile;

/** No right creates a symbolic link, which could mislead the node, or a socket, pipe or device. */
const accessBits = {
  read: readFile | readDirectory,
  execute: readFile | execute,
  write: readFile | writeFile | truncate | makeDirectory | makeFile | refer | clear,
  clear,
};

/** The paths that a process may use in each way. */
export type Grants = Readonly<Record<keyof typeof accessBits, readonly string[]>>;

/** The versions of Landlock that added renames between directories, truncation and signals. */
export const landlockVersions = { renames: 2, truncation: 3, signals: 6 };

const pathOnly = 0x20_0000;
const ownDescriptors = '/proc/self/fd';
/** The usual limit of a process. */
const descriptorsWithoutProc = 1024;
const [setDescriptorFlags, setNoNewPrivileges] = [2, 38];

const closeOnExecute = (descriptor: number, closes: boolean): void =>
  void systemCall('fcntl', descriptor, setDescriptorFlags, Number(closes));

/**
 * Lets the next program inherit only these descriptors, and the standard three. Node.js itself
 * misses those that it has inherited with a high number.
 */
export const inheritOnly = (kept: readonly number[]): void => {
  const open = existsSync(ownDescriptors)
    ? readdirSync(ownDescriptors).map(Number)
    : Array.from({ length: descriptorsWithoutProc }, (_none, descriptor) => descriptor);
  for (const descriptor of open.filter((number) => number > 2)) {
    try {
      closeOnExecute(descriptor, !kept.includes(descriptor));
    } catch (error) {
      if (systemErrorCode(error) !== 'EBADF') throw error;
    }
  }
};

/** Required by Landlock and seccomp. It also keeps root from regaining capabilities. */
export const forbidNewPrivileges = (): void =>
  void systemCall('prctl', setNoNewPrivileges, 1, 0, 0, 0);

/**
 * Drops root's capabilities, except for those that override file modes: root may be running a
 * program that only another user can read. Landlock applies all the same.
 */
export const dropCapabilities = (): void => {
  const overrideModes = 0b110;
  const header = new Uint32Array([0x2008_0522, 0]);
  const held = new Uint32Array(6);
  systemCall('capget', new Uint8Array(header.buffer), new Uint8Array(held.buffer));
  const kept = held.map((bits, at) => (at < 2 ? bits & overrideModes : 0));
  // A service manager may forbid the call to a process that has nothing to drop.
  if (kept[1] === held[1] && held[4] === 0) return;
  systemCall('capset', new Uint8Array(header.buffer), new Uint8Array(kept.buffer));
};

/** @throws if the kernel has no Landlock, or it is disabled */
export const landlockVersion = (): number => systemCall('landlock_create_ruleset', 0, 0, 1);

const openPath = (path: string): number | undefined => {
  try {
    return openSync(path, pathOnly);
  } catch {
    // Without a rule it is denied.
    return undefined;
  }
};

const addRule = (ruleset: number, path: string, access: number): void => {
  const descriptor = openPath(path);
  if (descriptor === undefined) return;
  const fileAccess = access & (execute | writeFile | readFile | truncate);
  const allowed = fstatSync(descriptor).isDirectory() ? access : fileAccess;
  const rule = Buffer.alloc(12);
  rule.writeUInt32LE(allowed, 0);
  rule.writeInt32LE(descriptor, 8);
  if (allowed !== 0) systemCall('landlock_add_rule', ruleset, 1, rule, 0);
  // Once this directory left the kernel's cache, it would come back as a new one, without the rule.
  if (path === '/proc/self') closeOnExecute(descriptor, false);
  else closeSync(descriptor);
};

/** Denies all other files, tracing other processes and, if `version` can, signalling them. */
export const restrictFiles = (grants: Grants, version: number): void => {
  const handled =
    (refer - 1) |
    (version >= landlockVersions.renames ? refer : 0) |
    (version >= landlockVersions.truncation ? truncate : 0);
  const attributes = Buffer.alloc(24);
  attributes.writeUInt32LE(handled, 0);
  const abstractSocketsAndSignals = 0b11;
  if (version >= landlockVersions.signals) attributes.writeUInt32LE(abstractSocketsAndSignals, 16);
  const ruleset = systemCall('landlock_create_ruleset', attributes, attributes.length, 0);
  for (const kind of ['read', 'execute', 'write', 'clear'] as const) {
    for (const path of grants[kind]) addRule(ruleset, path, accessBits[kind] & handled);
  }
  systemCall('landlock_restrict_self', ruleset, 0);
  systemCall('close', ruleset);
};

/** Installs the filter of system-calls.ts. */
export const restrictSystemCalls = (isServer: boolean): void => {
  const filter = systemCallFilter(isServer);
  // `struct sock_fprog`, followed by the filter that it points to.
  const program = Buffer.alloc(16 + filter.length);
  filter.copy(program, 16);
  program.writeUInt16LE(filter.length / 8, 0);
  program.writeBigUInt64LE(addressOf(program) + 16n, 8);
  const setFilter = 1;
  systemCall('seccomp', setFilter, 0, program);
};
