// The arguments of `.import`.
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { CodedError } from '#base/errors.ts';

export interface ImportOptions {
  readonly path: string;
  readonly table: string;
  /** Records to ignore at the start of the file. */
  readonly skip: number | undefined;
  /** `--csv`: ignore the separators of the session. */
  readonly isCsv: boolean;
  /** `--allow-text`: a column of numbers takes any text. */
  readonly allowsText: boolean;
  /** `--empty-text`: an empty field is an empty text, as in sqlite3, instead of NULL. */
  readonly keepsEmptyText: boolean;
  /** What to do with a row that has no values. */
  readonly emptyRows: 'keep' | 'skip' | undefined;
}

const options = {
  csv: { type: 'boolean', default: false },
  skip: { type: 'string' },
  'allow-text': { type: 'boolean', default: false },
  'empty-text': { type: 'boolean', default: false },
  'empty-rows': { type: 'string' },
  // sqlite3's `-v` is accepted and ignored.
  v: { type: 'boolean' },
} as const;

const usageError = (): CodedError =>
  new CodedError('usage', 'invalid arguments for .import', {
    hint: 'usage: .import [--csv] [--skip N] [--allow-text] [--empty-text] [--empty-rows keep|skip] FILE TABLE',
  });

const parseWords = (words: readonly string[]) => {
  // As in sqlite3, an option has one dash or two.
  const args = words.map((word) => word.replace(/^-(?=[a-z])/, '--'));
  try {
    return parseArgs({ args, options, allowPositionals: true });
  } catch {
    throw usageError();
  }
};

/** @throws CodedError `usage` */
export const importOptionsFrom = (words: readonly string[]): ImportOptions => {
  const { values, positionals } = parseWords(words);
  const [file, table, ...extra] = positionals;
  const { skip, 'empty-rows': emptyRows } = values;
  if (file === undefined || table === undefined || extra.length > 0) throw usageError();
  if (skip !== undefined && !/^\d{1,15}$/.test(skip)) throw usageError();
  if (emptyRows !== undefined && emptyRows !== 'keep' && emptyRows !== 'skip') throw usageError();
  return {
    path: resolve(file),
    table,
    skip: skip === undefined ? undefined : Number(skip),
    isCsv: values.csv,
    allowsText: values['allow-text'],
    keepsEmptyText: values['empty-text'],
    emptyRows,
  };
};
