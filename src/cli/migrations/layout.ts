// Finds the migrations in a directory. Whatever might be a migration is either understood or
// refused, because one that is skipped, or a down file that runs, would go unnoticed.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';

export interface MigrationFile {
  /** Timestamps in nanoseconds are too large for a number. */
  readonly number: bigint;
  /** The name of the file, or of the directory that has `migration.sql`. */
  readonly name: string;
  readonly path: string;
}

/** Hidden files, notes, and what editors and merges leave behind. */
const ignoredName = /^[.#~]|~$|\.(?:bak|orig|rej|save|swp|tmp|old|md)$|:Zone\.Identifier$/i;
const numberedName = /^(\d+)(?:$|[\s._-])/;
const sqlName = /\.sql$/i;
const downName = /\.(?:down|undo|rollback)\.(?:.*\.)?sql$/i;
/** As in `5_users_down.sql`, but also in `5_add_drop_down.sql`. */
const doubtfulDownName = /[\s_-](?:down|undo|rollback)\.sql$/i;

const layoutHint =
  'Name each migration like 001_name.sql or 001_name/migration.sql, and move other SQL out of the directory.';

const refusal = (message: string, hint = layoutHint): CodedError =>
  new CodedError('bad_request', message, { hint: `Nothing was changed. ${hint}` });

const kindOf = (path: string) => systemFiles.status(followLink(path))?.kind;

/**
 * The files to run, in the order of their numbers.
 *
 * @throws CodedError `usage`, `bad_request`; errors of the file system
 */
export const findMigrationFiles = (directory: string): readonly MigrationFile[] => {
  if (kindOf(directory) !== 'directory')
    throw new CodedError('usage', `there is no directory ${directory}`);
  const files = namesIn(directory).flatMap((name) => fileFrom(directory, name) ?? []);
  if (files.length === 0) throw refusal(`${directory} has no migrations`);
  return [...Map.groupBy(files, ({ number }) => number).values()]
    .map(chooseUpFile)
    .sort((left, right) => (left.number < right.number ? -1 : 1));
};

const namesIn = (directory: string): readonly string[] =>
  systemFiles
    .list(followLink(directory))
    .filter((name) => !ignoredName.test(name))
    .sort();

/** Undefined for what has no SQL and no number, such as Drizzle's `meta`. */
const fileFrom = (directory: string, name: string): MigrationFile | undefined => {
  const path = join(directory, name);
  const isDirectory = kindOf(path) === 'directory';
  const digits = numberedName.exec(name)?.[1];
  if (digits === undefined) {
    if (!(isDirectory ? namesIn(path) : [name]).some((one) => sqlName.test(one))) return undefined;
    throw refusal(
      `${path} ${isDirectory ? 'has' : 'is'} SQL, but its name does not begin with a number and _`,
    );
  }
  if (!isDirectory && !sqlName.test(name))
    throw refusal(`${path} has a number, but is not a .sql file`);
  return { number: BigInt(digits), name, path: isDirectory ? scriptIn(path) : path };
};

/** Prisma's guide puts a `down.sql` beside it. */
const scriptIn = (directory: string): string => {
  const names = namesIn(directory).filter((name) => sqlName.test(name) && name !== 'down.sql');
  if (names.join() === 'migration.sql') return join(directory, 'migration.sql');
  throw refusal(`${directory} must have migration.sql, and no other SQL file than down.sql`);
};

/** @param files those with one number */
const chooseUpFile = (files: readonly MigrationFile[]): MigrationFile => {
  const stemOf = (name: string): string => name.replace(/(?:[\s._-]up)?\.sql$/i, '');
  const stems = files.map(({ name }) => stemOf(name));
  const isDown = ({ name }: MigrationFile): boolean =>
    downName.test(name) ||
    (doubtfulDownName.test(name) && stems.includes(name.replace(doubtfulDownName, '')));
  const [file, other] = files.filter((one) => !isDown(one));
  if (file === undefined)
    throw refusal(`${files[0]?.path} has no up file`, 'Add it, or remove this one.');
  if (other !== undefined)
    throw refusal(
      `${file.name} and ${other.name} have the same number, so their order is not known`,
      'Give each migration a number of its own.',
    );
  if (!doubtfulDownName.test(file.name)) return file;
  throw refusal(`${file.path} may be a down file`, 'End its name in .up.sql, or remove it.');
};
