// Decides how a file for `.import` separates its fields and records, from the start of its text.
import { CodedError } from '#base/errors.ts';
import type { Format } from './format.ts';

export interface CsvLayout {
  readonly separator: string;
  /** A space follows each separator, and is no part of the field. */
  readonly isSpaced: boolean;
  readonly lineEnds: readonly string[];
  /**
   * What a quote at the start of a field does. Spreadsheets quote the fields between tabs, but
   * `.mode tabs` and many programs do not, so it is `unknown` for tabs that nobody has chosen.
   */
  readonly quotes: 'enclose' | 'literal' | 'unknown';
}

/** What the user has said about the file. */
export interface LayoutChoices extends Pick<Format, 'separator' | 'rowSeparator'> {
  readonly path: string;
  readonly isTabsMode: boolean;
  /** The records to ignore at the start, if `--skip` was given. */
  readonly skip: number | undefined;
  /** Whether the first record after those must be the headings. */
  readonly isTableNew: boolean;
}

const separatorNames: Readonly<Record<string, string>> = {
  ',': 'commas',
  ';': 'semicolons',
  '\t': 'tabs',
  '|': 'bars',
};

const quotedField = /(?<=^|[,;|] ?|[\t\r\n])"[^"]*(?:""[^"]*)*"/g;

/** How many lines show whether the first one is a title. */
const sampleLineCount = 20;

const ambiguity = (separators: readonly string[], cause = ''): CodedError => {
  const names = separators.map((separator) => separatorNames[separator]).join(' or ');
  const commands = separators.map((separator) => `.separator ${JSON.stringify(separator)}`);
  return new CodedError(
    'bad_request',
    `${cause}its fields could be separated by ${names}; choose with ${commands.join(' or ')}, and leave out a title with --skip`,
  );
};

/** @param lines the lines of the file's start, without the text of quoted fields */
const findSeparator = (lines: readonly string[], choices: LayoutChoices): string => {
  const { path, skip, isTableNew } = choices;
  // Excel's hint is then a title, like any other line above the headings.
  const hinted = /^sep=([,;\t|])$/i.exec(lines[0] ?? '')?.[1];
  if (hinted !== undefined) return hinted;
  const possible = Object.keys(separatorNames).filter((it) => it !== '|' || !/\.csv$/i.test(path));
  const splittersOf = (line: string): string[] => possible.filter((it) => line.includes(it));
  const filled = (some: readonly string[]): string[][] =>
    some.filter((line) => line.trim() !== '').map(splittersOf);
  const [first = [], ...following] = filled(lines.slice(skip)).slice(0, sampleLineCount);
  if (/\.tsv$/i.test(path)) {
    const isMisnamed = first.length > 0 && !lines.some((line) => line.includes('\t'));
    if (isMisnamed) throw ambiguity([...first, '\t'], 'it is named .tsv but has no tabs, so ');
    return '\t';
  }
  let found = first;
  // The headings are among the skipped lines, and have no decimal commas.
  for (const earlier of isTableNew ? [] : filled(lines.slice(0, skip ?? 0)).reverse()) {
    const shared = found.length === 0 ? earlier : found.filter((it) => earlier.includes(it));
    if (found.length !== 1 && shared.length > 0) found = shared;
  }
  if (found.length > 1) throw ambiguity(found);
  // A title may have no separator, or another one by chance.
  const usual = possible.filter(
    (it) => 2 * following.filter((line) => line.includes(it)).length > following.length,
  );
  const [separator = usual[0] ?? ','] = found;
  const isContradicted = usual.length > 0 && following[0]?.includes(separator) === false;
  if (found.length === 1 && isContradicted) throw ambiguity([...new Set([separator, ...usual])]);
  return separator;
};

/** @param outline the file's start, without the text of quoted fields */
const hasSpacesAfter = (separator: string, outline: string): boolean => {
  if (!/^[,;|]$/.test(separator)) return false;
  const starts = outline.split(separator).slice(1);
  // People leave the space out before a quote, where many programs would not accept it.
  const filled = starts.filter((text) => /^(?!") *[^ \r\n]/.test(text));
  return filled.length > 0 && filled.every((text) => text.startsWith(' '));
};

/** @throws CodedError `bad_request` if the file has several possible separators */
export const layoutOf = (start: string, choices: LayoutChoices): CsvLayout => {
  const { separator: chosen, rowSeparator = '\n', isTabsMode } = choices;
  const isLiteral = isTabsMode && chosen === '\t';
  const outline = isLiteral ? start : start.replace(quotedField, '""');
  // Python's csv module writes CR CR LF on Windows, and Excel on a Mac writes CR alone.
  const endsWithCr = outline.includes('\r') && !outline.trimEnd().includes('\n');
  const lineEnds = ['\r\r\n', '\r\n', '\n', ...(endsWithCr ? ['\r'] : [])];
  const separator = chosen || findSeparator(outline.split(new RegExp(lineEnds.join('|'))), choices);
  const usualQuotes = separator === '\t' && !chosen ? 'unknown' : 'enclose';
  return {
    separator,
    isSpaced: hasSpacesAfter(separator, outline),
    lineEnds: rowSeparator.endsWith('\n') ? lineEnds : [rowSeparator],
    quotes: isLiteral ? 'literal' : usualQuotes,
  };
};
