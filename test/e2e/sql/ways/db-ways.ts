// The ways in under /db that take statements in JSON or as a text.
import type { Entrance } from './entrance.ts';
import {
  inTransactions,
  joinReplies,
  oneByOne,
  type Script,
  type Trait,
  textOf,
  type Way,
} from './way.ts';

const bodyOf = (script: Script) => script.map(({ sql, values = [] }) => [sql, ...values]);

const posting = (path: string) => (entrance: Entrance, script: Script) =>
  entrance.send(path, bodyOf(script));

const inOneRequest = (path: string, ...traits: readonly Trait[]): Way => ({
  name: path,
  traits: ['db', ...traits],
  run: posting(path),
});

/** @param path opens the transaction */
const interactive = (path: string, ...traits: readonly Trait[]): Way =>
  inTransactions(path, ['db', ...traits], async (entrance, script) => {
    const opened = await entrance.send(path);
    if (opened.hasFailed) return opened;
    const own = `/db/transaction/${JSON.parse(opened.text).id}`;
    const steps = await oneByOne(script, (statement) => posting(own)(entrance, [statement]));
    const committed = steps.hasStopped ? undefined : await entrance.send(`${own}/commit`);
    if (committed?.hasFailed !== false) await entrance.send(own, '', 'DELETE');
    return joinReplies([steps, committed ?? []].flat());
  });

export const dbWays: readonly Way[] = [
  inOneRequest('/db/execute', 'no rows'),
  inOneRequest('/db/request'),
  inOneRequest('/db/request?raw_values'),
  inOneRequest('/db/execute?queue&wait', 'no rows'),
  inOneRequest('/db/query', 'only reads'),
  {
    name: '/db/execute with one text',
    traits: ['db', 'no rows'],
    run: (entrance, script) => entrance.send('/db/execute', [textOf(script)]),
  },
  {
    name: '/db/request for each statement',
    traits: ['db', 'alone'],
    run: (entrance, script) => oneByOne(script, (one) => posting('/db/request')(entrance, [one])),
  },
  inTransactions('/db/request?transaction', ['db'], posting('/db/request?transaction')),
  interactive('/db/transaction'),
  interactive('/db/transaction?concurrent', 'concurrent'),
  interactive('/db/transaction/read-only', 'only reads'),
];
