// What `stockade user` tells the author of table rules, and what their user gets, on one node.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster, keysOff } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.startWith(keysOff, [], 1);
  await cluster.execute(0, [
    'CREATE TABLE customers(id INTEGER PRIMARY KEY, country, email)',
    'CREATE TABLE orders(customer REFERENCES customers ON DELETE CASCADE)',
    'CREATE VIEW countries AS SELECT id, country FROM customers',
    "CREATE VIEW danes AS SELECT id FROM customers WHERE country = 'DK'",
    "INSERT INTO customers VALUES (1, 'DK', 'ada@example.com')",
  ]);
});
after(() => cluster.remove());

const user = async (line: string) => {
  const result = await stockade(['user', ...line.split(' '), '--data', cluster.directory]);
  assert.equal(result.code, 0, result.stderr);
  return result;
};

test('the command prints the resulting rights, and warns of rules that will not work', async (t) => {
  assert.match(
    (await user('add app --no-password --perms query,execute')).stderr,
    /read +every table/,
  );
  const writer = (await user('rules app --write orders')).stderr;
  assert.match(writer, /read +nothing\n +write +orders\n +schema .*--schema/);
  assert.match(writer, /warning: orders can be written but not read/);

  const { stderr } = await user(
    'rules app --read customers,customers.country,ordrs --write customers --views danes,orders,gone',
  );
  t.diagnostic(stderr);
  for (const warning of [
    /no table or view customers.country; to hide columns, grant a view/,
    /no table or view ordrs/,
    /no table or view gone/,
    /danes cannot be granted.*append LIMIT -1 OFFSET 0/,
    /orders is not a view/,
    /a delete from customers is refused for libSQL.*table orders.*orphans.*db.foreignKeys/,
  ])
    assert.match(stderr, warning);
  assert.match(
    (await user('rules app --all-tables --read countries')).stderr,
    /read the table customers.*use --views/,
  );
  const sound = await user(
    'rules app --read customers,orders --write customers,orders --views countries',
  );
  assert.doesNotMatch(sound.stderr, /warning/);
});

test('a user with only views is restricted, and uses the shell', async () => {
  const passwordFile = join(cluster.directory, 'analyst.password');
  const added = await user('add analyst --generate --perms query --views countries');
  writeFileSync(passwordFile, added.stdout, { mode: 0o600 });
  const login = ['--data', cluster.directory, '--user', 'analyst', '--password-file', passwordFile];
  const shell = async (...lines: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await stockade(['shell', ...login, ...lines]);
    return stdout + stderr;
  };
  assert.equal(
    await shell(
      'SELECT * FROM countries',
      "SELECT name FROM pragma_table_info('countries')",
      'SELECT count(*) FROM dbstat',
    ),
    '1|DK\nid\ncountry\n0\n',
  );
  assert.match(await shell('SELECT email FROM customers'), /read the table customers/);
  assert.equal(await shell('.tables', '.indexes'), 'countries\n');
  await cluster.execute(0, ['CREATE INDEX by_customer ON orders(customer)']);
  await user('rules analyst --read orders,gone,sqlite_sequence --views countries,danes,later');
  assert.match(
    await shell('.tables', '.indexes ord%'),
    /^countries +danes +later +orders *\nby_customer\n$/,
  );
  assert.match(await shell('.schema'), /--schema/);
  await user('rules analyst --schema');
  assert.match(await shell('.tables'), /countries +customers/);

  await cluster.execute(0, ['DROP VIEW countries', 'CREATE VIEW countries AS SELECT * FROM danes']);
  assert.match(await shell('SELECT * FROM countries'), /append LIMIT -1 OFFSET 0/);

  await cluster.execute(0, [
    'DROP VIEW countries',
    'CREATE VIEW countries AS SELECT id, TRUE AS known FROM customers',
  ]);
  assert.match(await shell('SELECT * FROM countries'), /write 1 and 0/);
  for (const command of ['list', 'check'])
    assert.match(
      (await user(command)).stderr,
      /warning: analyst: the view countries cannot be granted.*write 1 and 0/,
    );
});
