// The database of the write-path simulation: one counter, and commands that may fail or never end.
import type { Entry } from '#raft/types.ts';

export type Engine = 'older' | 'newer';

export type Statement =
  | 'increment'
  /** Does not show the counter, so it commutes with others. */
  | 'increment-unseen'
  | 'read'
  /** Fails on the older engine. */
  | 'increment-if-newer'
  /** Fails like a constraint if the counter is odd. */
  | 'increment-if-even'
  /** Never ends if the counter is odd, so it must run on exactly the state that its leader saw. */
  | 'hang-if-odd'
  | 'hang'
  /** The leader's own command: later entries need the second SQLite. */
  | 'switch-sqlite'
  | 'exhaust-memory';

export interface Command {
  readonly id: string;
  readonly user: string;
  /** A command that repeats its user's previous key gets the previous result. */
  readonly idempotencyKey: string;
  readonly statements: readonly Statement[];
}

export interface State {
  readonly counter: number;
  readonly isSwitched: boolean;
  /** The last command that was executed; with log matching, it identifies the history. */
  readonly lastId: string;
  readonly results: Readonly<Record<string, { readonly key: string; readonly result: string }>>;
}

/** The data of an entry: a command, and what its leader saw. */
export interface Executed {
  readonly command: Command;
  readonly engine: Engine;
  /** The leader knew of a node with the other engine. */
  readonly digestsRows: boolean;
  readonly before: string;
  readonly clusterTimeMs: number;
  /** The simulation's true time, which no node knows. */
  readonly trueTimeMs: number;
  readonly result: string;
}

export const emptyState: State = { counter: 0, isSwitched: false, lastId: '', results: {} };

export const describeState = ({ counter, isSwitched, lastId }: State): string =>
  `${counter} after ${lastId}${isSwitched ? ', switched' : ''}`;

export const switchesSqlite = ({ statements }: Command): boolean =>
  statements[0] === 'switch-sqlite';

/** Every tenth command stores a value that depends on the engine. */
export const storesEngineValue = ({ id }: Command): boolean => id.endsWith('7');

export const encode = (value: Command | Executed): Uint8Array => Buffer.from(JSON.stringify(value));

export const decodeCommand = (bytes: Uint8Array): Command =>
  JSON.parse(Buffer.from(bytes).toString());

export const executedIn = (entry: Entry): Executed | undefined =>
  entry.kind === 'command' ? JSON.parse(Buffer.from(entry.data).toString()) : undefined;

/** Returns undefined if the command never ends. The result of a failure starts with `!`. */
export const execute = (
  state: State,
  { id, user, idempotencyKey: key, statements }: Command,
  engine: Engine,
): { readonly state: State; readonly result: string } | undefined => {
  const previous = state.results[user];
  if (previous?.key === key) return { state: { ...state, lastId: id }, result: previous.result };
  if (statements[0] === 'switch-sqlite')
    return { state: { ...state, isSwitched: true, lastId: id }, result: '' };
  let { counter } = state;
  let result = '';
  for (const kind of statements) {
    const odd = counter % 2 === 1;
    if (kind === 'hang' || kind === 'exhaust-memory' || (kind === 'hang-if-odd' && odd)) {
      return undefined;
    }
    if (kind === 'increment-if-even' && odd) result += '!';
    else if (kind === 'increment-if-newer' && engine === 'older') result += '!';
    else if (kind !== 'read') counter += 1;
    result += kind === 'increment-unseen' ? ';' : `${counter};`;
  }
  const results = { ...state.results, [user]: { key, result } };
  return { state: { ...state, counter, lastId: id, results }, result };
};
