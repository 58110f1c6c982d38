// What all ways in have in common. Each sends the script of an application in its own manner.
import { quoteString } from '#db/sql/names.ts';
import type { Entrance } from './entrance.ts';

/** An array is a BLOB. */
export type Parameter = string | number | null | readonly number[];

export interface Statement {
  readonly sql: string;
  readonly values?: readonly Parameter[];
  /** The application catches its error and goes on, if the way allows that. */
  readonly isCaught?: true;
}

/** As it would be written for SQLite. After an error, the application stops and rolls back. */
export type Script = readonly Statement[];

export interface Reply {
  /** Also by an error that was caught. */
  readonly hasFailed: boolean;
  /** All that the application was told, with rows and errors. */
  readonly text: string;
}

export type Trait =
  /** Each statement has a connection of its own. */
  | 'alone'
  /** The script runs in the way's own transactions, as `transactionsOf` divides it. */
  | 'transactions'
  /** After a failure, nothing of the script remains. */
  | 'atomic'
  /** Its rowids can have gaps. */
  | 'concurrent'
  | 'only reads'
  | 'no rows'
  /** Foreign keys are on because the client wants them, and not only by the cluster's default. */
  | 'asks for keys'
  | 'db'
  | 'libsql'
  | 'shell'
  | 'load'
  | 'python'
  | 'orm';

export interface Way {
  readonly name: string;
  readonly traits: readonly Trait[];
  /** @param method of the clients in run_scripts.py. One that has it calls it instead. */
  readonly run: (entrance: Entrance, script: Script, method?: string) => Promise<Reply>;
}

export const has =
  (...traits: readonly Trait[]) =>
  (way: Way): boolean =>
    traits.some((trait) => way.traits.includes(trait));

export const lacks =
  (...traits: readonly Trait[]) =>
  (way: Way): boolean =>
    !has(...traits)(way);

export const joinReplies = (replies: readonly Reply[]): Reply => ({
  hasFailed: replies.some(({ hasFailed }) => hasFailed),
  text: replies.map(({ text }) => text).join('\n'),
});

/** A reply that also says whether the application has stopped. */
export interface Progress extends Reply {
  readonly hasStopped: boolean;
}

export const oneByOne = async (
  script: Script,
  send: (statement: Statement) => Promise<Reply>,
): Promise<Progress> => {
  const replies: Reply[] = [];
  for (const statement of script) {
    const reply = await send(statement);
    replies.push(reply);
    if (reply.hasFailed && !statement.isCaught)
      return { ...joinReplies(replies), hasStopped: true };
  }
  return { ...joinReplies(replies), hasStopped: false };
};

/** Divides a script at each BEGIN and COMMIT, and leaves those out. */
export const transactionsOf = (script: Script): readonly Script[] => {
  const parts: Statement[][] = [[]];
  for (const statement of script) {
    if (/^(?:BEGIN|COMMIT)$/.test(statement.sql)) parts.push([]);
    else parts.at(-1)?.push(statement);
  }
  return parts.filter((part) => part.length > 0);
};

/** A way whose `transact` begins a transaction, runs the statements, and commits or rolls back. */
export const inTransactions = (
  name: string,
  traits: readonly Trait[],
  transact: (entrance: Entrance, script: Script) => Promise<Reply>,
): Way => ({
  name,
  traits: [...traits, 'transactions'],
  run: async (entrance, script) => {
    const replies: Reply[] = [];
    for (const part of transactionsOf(script))
      if (!replies.at(-1)?.hasFailed) replies.push(await transact(entrance, part));
    return joinReplies(replies);
  },
});

const literalOf = (value: Parameter = null): string => {
  if (typeof value === 'string') return quoteString(value);
  if (value === null || typeof value === 'number') return String(value);
  return `x'${Buffer.from(value).toString('hex')}'`;
};

/** For a way without parameters. */
export const textOf = (script: Script): string =>
  script
    .map(({ sql, values = [] }) => {
      const rest = [...values];
      return `${sql.replaceAll('?', () => literalOf(rest.shift()))};\n`;
    })
    .join('');
