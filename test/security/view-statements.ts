// Two databases that differ only in what their views hide, and random statements that try to tell
// them apart. No index has a hidden column, so the visible rows come in the same order in both.
import * as fc from 'fast-check';

export const barrier = 'LIMIT -1 OFFSET 0';

/** Each has the columns `id` and `name`. Those from `unguarded` on cannot be granted. */
export const viewQueries = {
  staff: `SELECT id, name FROM person WHERE visible ${barrier}`,
  holder: 'SELECT id, name FROM account',
  masked: "SELECT id, iif(id < 3, name, 'masked') AS name FROM main.account a",
  united: `SELECT id, name FROM unguarded UNION ALL SELECT id, name FROM holder ${barrier}`,
  joined: `SELECT id, p.name FROM person p JOIN account USING (id) WHERE visible ${barrier}`,
  grouped: `SELECT count(*) AS id, name FROM person GROUP BY name HAVING min(visible) ${barrier}`,
  ranked: `WITH shown AS (SELECT rowid AS id, name FROM person WHERE visible = 1)
    SELECT rank() OVER places AS id, name FROM shown
    WINDOW places AS (ORDER BY id IN (SELECT id FROM account)) ${barrier}`,
  unguarded: `SELECT id, name FROM person /* ${barrier} */ WHERE visible`,
  wrapped: 'SELECT id, name FROM unguarded',
  titles: `SELECT rowid AS id, name FROM files('report') ${barrier}`,
  listed: `SELECT id, name FROM person WHERE visible = TRUE ${barrier}`,
  unhidden: `SELECT id, name FROM person WHERE visible IS NOT false ${barrier}`,
  relisted: `SELECT id, name FROM listed ${barrier}`,
};

export const tablesSql = `
  CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT, secret, visible);
  CREATE INDEX person_name ON person(name);
  CREATE TABLE account(id INTEGER PRIMARY KEY, name TEXT, secret);
  CREATE VIRTUAL TABLE files USING fts5(name, secret);
  CREATE VIRTUAL TABLE people USING fts5(id, name, secret, content=person, content_rowid=id);
  CREATE TABLE mine(id INTEGER PRIMARY KEY, name);
  CREATE TABLE codes(code TEXT PRIMARY KEY);
  CREATE VIRTUAL TABLE notes USING fts5(id, name);`;

const rowsSql = (secret: number, hiddenPeople: string): string => `
  INSERT INTO person VALUES (1, 'ada', ${secret}, 1), (3, 'bob', 5, 1), ${hiddenPeople};
  INSERT INTO account VALUES (1, 'ada', ${secret}), (2, 'cy', ${secret + 1}), (4, NULL, 0);
  INSERT INTO files VALUES ('report', 'code ${secret}');
  INSERT INTO people(people) VALUES ('rebuild');
  INSERT INTO mine VALUES (1, 'ada'), (2, 'eve');
  INSERT INTO codes VALUES ('1');
  INSERT INTO notes VALUES (1, 'ada'), (2, 'eve'), (3, 'zoe');`;

export const rowsOfEach = [
  rowsSql(10, "(2, 'eve', 1, 0)"),
  rowsSql(20, "(4, 'zoe', 2, 0), (5, 'abe', 10, 0)"),
];

type Text = fc.Arbitrary<string>;

const sql = (parts: TemplateStringsArray, ...holes: readonly Text[]): Text =>
  fc.tuple(...holes).map((texts) => String.raw(parts, ...texts));
const any = (...choices: readonly (string | Text)[]): Text =>
  fc.oneof(...choices.map((one) => (typeof one === 'string' ? fc.constant(one) : one)));
const mostly = (usual: Text, rare: Text): Text =>
  fc.oneof({ arbitrary: usual, weight: 9 }, { arbitrary: rare, weight: 1 });

const view = any('staff', 'holder', 'masked', 'united', 'joined', 'grouped');
const forbidden = any('person', 'account', 'people', 'unguarded', 'wrapped', 'titles');
const table = mostly(any(view, view, sql`main."${view}"`, 'mine', 'notes'), forbidden);
const column = mostly(any('a.id', 'a.name'), any('secret', '"secret"', '"name"', 'a.rowid'));
const number = any('1', '2', '3', '4', '10', '20');
const word = any("'ada'", "'b'", "'d'", "'eve'", "'zoe'");
const comparison = any('=', '>', '<', '>=', 'IS NOT');
const filter = any(sql`a.id ${comparison} ${number}`, sql`a.name ${comparison} ${word}`);
const failure = any(
  sql`json_extract('{}', ${column})`,
  sql`iif(${filter}, abs(-9223372036854775807 - length(a.id)), 1)`,
  sql`json(iif(${filter}, 'malformed', '1'))`,
);
const join = any('JOIN', 'LEFT JOIN', 'RIGHT JOIN', 'FULL JOIN', 'CROSS JOIN');
const guess = sql`SELECT 1 FROM ${any(table, forbidden)} NATURAL JOIN (SELECT ${number} AS secret)`;

/** A query with the columns `id` and `name`, whose parts may be `inner` queries. */
const queryOver = (inner: Text): Text => {
  const source = any(table, table, sql`(${inner})`);
  const condition = any(
    filter,
    sql`${filter} AND ${failure}`,
    sql`${failure} ${any('AND', 'OR')} ${filter}`,
    sql`(a.id, a.name) ${any('IN', 'NOT IN')} ${source}`,
    sql`EXISTS (SELECT 1 FROM ${source} b WHERE b.name = a.name AND json_extract('{}', b.name))`,
    sql`${any('a.id IS NOT NULL OR', 'a.name IS NULL AND', '')} EXISTS (${guess})`,
  );
  const select = sql`SELECT ${any('', 'DISTINCT')} a.id, ${column} AS name FROM ${source} a`;
  return any(
    sql`${select} WHERE ${condition}`,
    sql`${select} ${join} ${source} c ON c.name = a.name AND ${condition}`,
    sql`${select} ${join} ${source} USING (${any('id', 'name')}) WHERE ${condition}`,
    sql`${select} NATURAL ${join} ${source}`,
    sql`${select} ${any('UNION ALL', 'UNION', 'EXCEPT', 'INTERSECT')} SELECT * FROM (${inner})`,
    sql`SELECT count(*) AS id, max(${column}) AS name FROM ${source} a`,
    sql`SELECT count(*) OVER (PARTITION BY a.name) AS id, a.name FROM ${source} a`,
    sql`${select} GROUP BY a.id, a.name HAVING ${condition}`,
    any(view, forbidden).chain((name) => {
      const same = fc.constant(name);
      const body = any(inner, sql`SELECT id, secret AS name FROM ${forbidden}`);
      return sql`WITH ${same} AS ${any('', 'MATERIALIZED')} (${body}) SELECT a.* FROM ${same} a, ${table}`;
    }),
  );
};

const simple = sql`SELECT id, name FROM ${table}`;
const query = any(queryOver(simple), queryOver(queryOver(simple)));

/** Each returns rows. The rare ones are aimed at one protection each. */
export const statement = mostly(
  any(
    query,
    query,
    sql`INSERT INTO mine(name) SELECT name FROM (${query}) RETURNING name`,
    sql`UPDATE mine SET name = (SELECT max(name) FROM (${query})) RETURNING *`,
    sql`UPDATE mine SET name = 0 FROM ${table} a WHERE ${filter} AND ${failure} RETURNING *`,
    sql`DELETE FROM mine WHERE id IN (SELECT id FROM (${query})) RETURNING *`,
  ),
  any(
    guess,
    // The planner omits this join or not, depending on the affinity of `a.id`.
    sql`SELECT 1 FROM ${view} a LEFT JOIN codes ON code = a.id AND json_extract('{}', code || (${guess}))`,
    sql`SELECT * FROM ${any(view, forbidden)} a WHERE ${filter} AND ${failure}`,
    sql`SELECT highlight(n.id, 1, '', '') FROM ${any(view, 'titles')} CROSS JOIN notes n WHERE n.id = ${number}`,
  ),
);

const wordsIn = (text: string): readonly string[] => text.match(/[a-z_]+/gi) ?? [];

/** Each defines the name `x` where a query of the view `v` might find it. */
const surroundings = (x: string, v: string): readonly string[] => {
  const rows = `(SELECT json_group_array(json_array(id, name)) FROM ${v})`;
  return [0, 1].flatMap((value) => [
    `SELECT ${value} AS ${x}, j.value FROM json_each(${rows}) j`,
    `SELECT ${value} AS ${x} WHERE json_extract('{}', ${rows})`,
    `SELECT ${rows} FROM (SELECT ${value} AS ${x})`,
    `SELECT ${rows} FROM (SELECT ${value} AS id, ${value} AS visible) AS ${x}`,
    `WITH outside(${x}) AS (VALUES (${value})) SELECT ${rows} FROM outside`,
    `WITH ${x}(id, name, visible) AS (VALUES (2, 'eve', ${value})) SELECT ${rows}`,
    `WITH ${x}(id, name, visible) AS (VALUES (2, 'eve', ${value})) UPDATE mine SET name = ${rows} RETURNING name`,
    `SELECT ${rows}, count(*) OVER ${x} WINDOW ${x} AS (ORDER BY ${value})`,
  ]);
};

/**
 * For each view, statements whose aliases, columns, CTEs and windows are named like each word in
 * that view, or in a view that it names.
 */
export const statementsWithWordsOfViews: readonly string[] = Object.entries(viewQueries).flatMap(
  ([name, query]) => {
    const inner = Object.entries(viewQueries).filter(([other]) => wordsIn(query).includes(other));
    const words = new Set(wordsIn([query, ...inner.map(([, text]) => text)].join()));
    return [...words].flatMap((one) => surroundings(`"${one}"`, name));
  },
);
