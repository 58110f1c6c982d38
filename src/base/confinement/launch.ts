// Prepares the start of a confined child: creates the paths of its rights, and plans its launch.
import { mkdtempSync, rm } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { clearDirectory, createDirectories, systemFiles } from '#base/io/file-system.ts';
import { type Plan, planVariable, type Support } from './plan.ts';
import { landlockVersions } from './restrict.ts';
import type { Rights } from './rights.ts';
import { runtimeGrants, serverPrograms } from './runtime-paths.ts';
import { confinementSupport } from './support.ts';

const launcher = fileURLToPath(new URL('./launcher-main.ts', import.meta.url));

/** What the child inherits besides its rights. */
export interface Inheritance extends Pick<Plan, 'descriptors' | 'environment'> {
  /** The file with its main program. */
  readonly file: string;
}

/** How to start a child. */
export interface Launch {
  /** Goes between Node.js and its options. Empty if the child is not confined. */
  readonly launcher: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  /** Call when the child has exited. */
  readonly cleanUp: () => void;
}

/** If a path cannot be created, as on a full disk, the child reports that when it needs it. */
const tryTo = <Result>(create: () => Result): Result | undefined => {
  try {
    return create();
  } catch {
    return undefined;
  }
};

const createDirectory = (path: string): void => tryTo(() => createDirectories(path, systemFiles));

const createTemporary = ({ temporary }: Rights): string | undefined => {
  if (temporary === undefined) return undefined;
  if ('directory' in temporary) {
    createDirectory(temporary.directory);
    return temporary.directory;
  }
  createDirectory(temporary.parent);
  return tryTo(() => mkdtempSync(join(temporary.parent, 'process-')));
};

/** Removes what killed processes have left in the `parent` of their temporary directories. */
export const removeTemporaryDirectories = (parent: string, warn: (message: string) => void): void =>
  tryTo(() => clearDirectory(parent, systemFiles, warn));

const planFor = (
  rights: Rights,
  temporary: readonly string[],
  support: Support,
  { file, ...inheritance }: Inheritance,
): Plan => {
  const { read = [], write = [], writeFiles = [], clear = [], isServer = false } = rights;
  for (const path of [...write, ...clear, ...(rights.create ?? [])]) createDirectory(path);
  for (const path of writeFiles) tryTo(() => systemFiles.create(path).close());
  const runtime = runtimeGrants(support);
  // The first version of Landlock forbids all renames between directories.
  const isTooOld = support.landlock < landlockVersions.renames && write.length > 0;
  return {
    ...inheritance,
    landlock: isTooOld ? 0 : support.landlock,
    seccomp: support.seccomp,
    capabilities: support.capabilities,
    isServer,
    grants: {
      read: [...runtime.read, file, ...read],
      execute: [...runtime.execute, ...(isServer ? serverPrograms : [])],
      write: [...runtime.write, ...write, ...writeFiles, ...temporary],
      clear,
    },
  };
};

/** Never throws. Where nothing can be confined, the child still gets its temporary directory. */
export const prepareLaunch = (rights: Rights, inheritance: Inheritance): Launch => {
  const temporary = createTemporary(rights);
  const environment = temporary === undefined ? {} : { SQLITE_TMPDIR: temporary };
  const cleanUp = (): void => {
    if (temporary === undefined || !(rights.temporary && 'parent' in rights.temporary)) return;
    rm(temporary, { recursive: true, force: true }, () => undefined);
  };
  const support = confinementSupport();
  if (support === 'off' || (support.landlock === 0 && !support.seccomp)) {
    return { launcher: [], environment, cleanUp };
  }
  const plan = planFor(rights, Object.values(environment), support, inheritance);
  return {
    launcher: ['--disable-sigusr1', launcher],
    environment: { ...environment, [planVariable]: JSON.stringify(plan) },
    cleanUp,
  };
};
