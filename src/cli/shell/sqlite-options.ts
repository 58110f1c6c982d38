// The options of the sqlite3 program that set the output format, such as `-csv` and `-header`.

import { type CommandUnknownOpts, Option } from '@commander-js/extra-typings';
import { type Format, modes } from './format.ts';

const separators: Partial<Record<string, string>> = { csv: ',', quote: ',', tabs: '\t' };

/**
 * Adds the options. Returns an object that gets their settings as the arguments are parsed: as in
 * sqlite3, a later option overrides an earlier one.
 */
export const addSqliteOptions = (command: CommandUnknownOpts): Partial<Format> => {
  const format: Partial<Format> = {};
  const spellings = new Set<string>();
  const add = (flags: string, settingsOf: (value: string) => Partial<Format>): void => {
    const option = new Option(`--${flags}`).hideHelp();
    spellings.add(`-${option.name()}`);
    command.addOption(option);
    command.on(`option:${option.name()}`, (value: string) =>
      Object.assign(format, settingsOf(value)),
    );
  };
  for (const mode of modes.filter((name) => name !== 'insert')) {
    // Unlike `.mode`, these change neither the end of a line nor the headings.
    const separator = separators[mode];
    add(mode, () => ({ mode, ...(separator && { separator }) }));
  }
  for (const name of ['header', 'headers']) add(name, () => ({ headers: true }));
  add('noheader', () => ({ headers: false }));
  add('separator <TEXT>', (separator) => ({ separator }));
  add('nullvalue <TEXT>', (nullValue) => ({ nullValue }));
  command.addHelpText('after', `\nAs in sqlite3: ${[...spellings].join(' ')}`);

  // Commander would read `-csv` as `-c -s -v`, so these options get a second dash first.
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (args) =>
    parseOptions(args.map((word) => (spellings.has(word) ? `-${word}` : word)));
  return format;
};
