// The tables and the statements of pgbench's TPC-B transaction.
import { randomInt } from 'node:crypto';

const tellersPerBranch = 10;
const branches = 10;

const fill = (table, count, values) =>
  `INSERT INTO ${table} WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
     SELECT i, ${values} FROM n`;

const tables = {
  tpcb_branches: 'bid INTEGER PRIMARY KEY, balance INTEGER',
  tpcb_tellers: 'tid INTEGER PRIMARY KEY, balance INTEGER',
  tpcb_accounts: 'aid INTEGER PRIMARY KEY, balance INTEGER, filler TEXT',
  tpcb_history: 'tid INTEGER, bid INTEGER, aid INTEGER, delta INTEGER, mtime TIMESTAMP',
};

export const setupOf = (accounts) => [
  ...Object.entries(tables).flatMap(([name, columns]) => [
    `DROP TABLE IF EXISTS ${name}`,
    `CREATE TABLE ${name} (${columns})`,
  ]),
  fill('tpcb_branches', branches, '0'),
  fill('tpcb_tellers', branches * tellersPerBranch, '0'),
  fill('tpcb_accounts', accounts, `0, '${' '.repeat(84)}'`),
];

export const statement = (sql, ...args) => ({ sql, args });

export const drawTransaction = (accounts, style) => {
  const aid = 1 + randomInt(accounts);
  const tid = 1 + randomInt(branches * tellersPerBranch);
  const bid = 1 + randomInt(branches);
  const delta = randomInt(-5000, 5001);
  const [first, ...others] = [
    statement('UPDATE tpcb_accounts SET balance = balance + ? WHERE aid = ?', delta, aid),
    statement('SELECT balance FROM tpcb_accounts WHERE aid = ?', aid),
    statement('UPDATE tpcb_tellers SET balance = balance + ? WHERE tid = ?', delta, tid),
    statement('UPDATE tpcb_branches SET balance = balance + ? WHERE bid = ?', delta, bid),
    statement(
      'INSERT INTO tpcb_history VALUES (?, ?, ?, ?, CURRENT_TIMESTAMP)',
      tid,
      bid,
      aid,
      delta,
    ),
  ];
  if (style !== 'savepoint') return [first, ...others];
  return [statement('SAVEPOINT nested'), first, statement('RELEASE nested'), ...others];
};
