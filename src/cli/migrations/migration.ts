// Reads the file of a migration: the SQL to run, and a checksum that does not depend on how the
// file was saved.

import { createHash } from 'node:crypto';
import { resolve } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { readStart, systemFiles } from '#base/io/file-system.ts';
import { fileError } from '#base/io/save-output.ts';
import { textOf } from '#base/text/decode.ts';
import { interpretScript } from '#db/load/interpret-script.ts';
import { readScript } from '#db/load/read-script.ts';
import { findDownHeading } from './down-headings.ts';
import { findMigrationFiles, type MigrationFile } from './layout.ts';

export interface Migration extends MigrationFile {
  /** The text of the file, with line feeds and without a byte order mark. */
  readonly text: string;
  /** SHA-256, hexadecimal. */
  readonly checksum: string;
}

/** A file is held in memory. */
const fileBytesMax = 256 * 1024 * 1024;

/** @throws CodedError as {@link findMigrationFiles}, and `storage_failed` */
export const readMigrations = (directory: string): readonly Migration[] => {
  try {
    return findMigrationFiles(directory).map(readMigration);
  } catch (error) {
    throw fileError(directory, error);
  }
};

const readMigration = (file: MigrationFile): Migration => {
  const bytes = readStart(resolve(file.path), fileBytesMax + 1, systemFiles, 'read-through-link');
  if (bytes.length > fileBytesMax) {
    throw new CodedError('body_too_large', `${file.path} is larger than ${fileBytesMax} bytes`, {
      hint: 'Nothing was changed. Load data with stockade restore.',
    });
  }
  // Git may change the line ends, and editors the space at the end.
  const text = textOf(bytes, file.path).replaceAll('\r\n', '\n').trimEnd();
  return { ...file, text, checksum: createHash('sha256').update(text).digest('hex') };
};

/**
 * The SQL to run, on the lines that it has in the file.
 *
 * @throws CodedError `bad_request` or `statement_refused`, with the file and the line
 */
export const scriptOf = (migration: Migration): string => {
  try {
    const script = withoutDownSections(migration.text);
    refuseDownHeading(script);
    const statements = readScript([Buffer.from(script)]);
    for (const _ of interpretScript(statements, { isDump: false, foreignKeys: undefined }));
    return script;
  } catch (error) {
    throw error instanceof CodedError ? inFile(migration, error) : error;
  }
};

/** The same error, with the file that has caused it. */
export const inFile = ({ path }: MigrationFile, { code, message, details }: CodedError) =>
  new CodedError(code, `${path}: ${message}`, details);

const lineAt = (text: string, offset: number): number => text.slice(0, offset).split('\n').length;

const refuseDownHeading = (script: string): void => {
  const offset = findDownHeading(script);
  if (offset === undefined) return;
  throw new CodedError(
    'bad_request',
    `line ${lineAt(script, offset)} looks like the heading of a down section, but is no known marker`,
    {
      hint: 'Nothing was changed. If the SQL below it must not run, replace the line with "-- migrate:down", and begin the SQL to run with "-- migrate:up". Otherwise reword or remove the comment.',
    },
  );
};

const quotesAndComments = /'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]?|\/\*.*?(?:\*\/|$)|--[^\n]*/gs;

/** Those of goose, sql-migrate and dbmate, and a comment that has only the word. */
const marker =
  /^-[\s-]*(?:(?:\+goose|\+migrate|migrate:)\s*(up|down)\b|!?(up|down)s?(?: migration)?[\s:-]*$)/i;
/** How tern and MyBatis begin a down section, and goose's variables. */
const unknownMarker = /^--[\s-]*(?:create above \/ drop below|\/\/\s*@undo|\+goose\s+envsub\s+on)/i;

const withoutDownSections = (text: string): string => {
  const refuse = (offset: number, reason: string): CodedError =>
    new CodedError('bad_request', `line ${lineAt(text, offset)} ${reason}`, {
      hint: 'Nothing was changed. Begin the SQL to run with "-- migrate:up", and the rest with "-- migrate:down".',
    });
  const sections: { readonly start: number; readonly isUp: boolean }[] = [];
  for (const { 0: found, index } of text.matchAll(quotesAndComments)) {
    if (unknownMarker.test(found)) throw refuse(index, 'has a directive that is not supported');
    const [, named, bare] = marker.exec(found) ?? [];
    // After SQL, a bare word is a remark on a value or a column.
    const isRemark =
      bare !== undefined && text.slice(text.lastIndexOf('\n', index) + 1, index).trim() !== '';
    const word = isRemark ? undefined : (named ?? bare);
    if (word !== undefined) sections.push({ start: index, isUp: word.toLowerCase() === 'up' });
  }
  const [first] = sections;
  if (first === undefined) return text;
  if (!sections.some(({ isUp }) => isUp))
    throw refuse(first.start, 'begins a down section, but no line begins an up section');
  const head = text.slice(0, first.start);
  if (readScript([Buffer.from(head)]).next().done !== true)
    throw refuse(first.start, 'begins the first section, but SQL comes before it');
  const parts = sections.map(({ start, isUp }, at) => {
    const part = text.slice(start, sections[at + 1]?.start);
    return isUp ? part : part.replaceAll(/[^\n]+/g, '');
  });
  return head + parts.join('');
};
