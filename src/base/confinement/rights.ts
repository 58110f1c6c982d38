// The table of what each confined process may touch. Everything else is denied, apart from the
// program and its libraries (runtime-paths.ts). Rights to a directory include all that is below it.
//
// Never grant the data directory itself: it holds keys, users, the logs and the admin socket.
import { join } from 'node:path';

/** The values of the setting `node.confinement`. */
export const confinementModes = ['on', 'required', 'insecure-off'] as const;
export type ConfinementMode = (typeof confinementModes)[number];

/** One row of the table. Paths are absolute. A right follows the file, not its name. */
export interface Rights {
  /** Files and directories that it reads. Those that are missing at its start stay denied. */
  readonly read?: readonly string[];
  /** Those of `read` that are created if missing, because their writer may start later. */
  readonly create?: readonly string[];
  /** Directories in which it reads, writes, creates, renames and removes. Created if missing. */
  readonly write?: readonly string[];
  /** Files that it reads and writes, but cannot remove or replace. Created if missing. */
  readonly writeFiles?: readonly string[];
  /** Directories that it lists and empties, but whose files it cannot open. Created if missing. */
  readonly clear?: readonly string[];
  /**
   * For SQLite's temporary files: a directory that is kept, or a parent in which the process gets a
   * directory of its own, which is removed when it exits.
   */
  readonly temporary?: { readonly directory: string } | { readonly parent: string };
  /** Whether it may use TCP and UDP, and start and signal children, which inherit its limits. */
  readonly isServer?: boolean;
}

const inside = (directory: string, ...names: readonly string[]): readonly string[] =>
  names.map((name) => join(directory, name));

/** The parent of the readers' temporary directories. */
export const readersSpillDirectory = (data: string): string => join(data, 'spill', 'readers');

/**
 * The system's CAs, with which Node.js verifies an OpenID Connect issuer if a distribution has
 * built it. Not all of `/etc/ssl/certs`, where operators also keep keys: its links lead to these.
 */
const systemCas = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/ca-certificates',
  '/etc/pki/ca-trust',
  '/usr/share/ca-certificates',
  '/usr/local/share/ca-certificates',
  '/var/lib/ca-certificates',
];

/** The rights of each role. `data` is the node's data directory. */
export const rightsOf = {
  reader: (data: string): Rights => ({
    read: inside(data, 'db', 'changes'),
    temporary: { parent: readersSpillDirectory(data) },
  }),

  writer: (data: string): Rights => ({
    write: inside(data, 'db', 'changes', 'loading'),
    writeFiles: inside(data, 'lock.sqlite', 'writer.marker'),
    clear: inside(data, 'snapshots', 'incoming', 'uploads', 'backups'),
    temporary: { directory: join(data, 'spill', 'writer') },
  }),

  /** A backup or dump for a client. `own` is a directory of its own in `backups`. */
  backup: (data: string, own: string): Rights => ({
    read: inside(data, 'db'),
    temporary: { directory: own },
  }),

  /** SQL text is run on a copy of the database. */
  load: (data: string): Rights => ({
    read: inside(data, 'db'),
    temporary: { directory: join(data, 'uploads') },
  }),

  snapshotCreator: (data: string): Rights => ({
    read: inside(data, 'db'),
    temporary: { directory: join(data, 'snapshots') },
  }),

  snapshotReceiver: (data: string): Rights => ({
    temporary: { directory: join(data, 'incoming') },
  }),

  /** Reads captured changes for the webhook's sender. */
  changeReader: (data: string): Rights => ({ read: inside(data, 'changes') }),

  /**
   * Copies, verifies or replays a database for a scheduled backup, a restore, a drill or a command.
   * `input` is `db` for a copy, and the file for a verification in place.
   */
  sqliteJob: (own: string, input: string | undefined): Rights => ({
    read: input === undefined ? [] : [input],
    temporary: { directory: own },
  }),

  /** Includes the rights of the readers and jobs that it starts. */
  apiServer: (data: string): Rights => ({
    // Landlock hides the memory, environment and descriptors of processes that it did not start.
    read: [...inside(data, 'db', 'changes'), '/proc', ...systemCas],
    create: inside(data, 'db', 'changes'),
    write: [readersSpillDirectory(data), ...inside(data, 'uploads', 'backups')],
    isServer: true,
  }),
};
