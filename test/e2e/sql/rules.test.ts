// Every rule of rules.ts through every way in, on a node with default settings.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { needsPython } from '#test/clients/python/python.ts';
import { endless } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import { sqlPaths } from '#test/http/route-list.ts';
import { type Outcome, plainRules, type Rule, refusalOf, rules } from './rules.ts';
import { startWays } from './ways/all-ways.ts';
import { query, readObjects, replaceContent } from './ways/content.ts';
import type { Entrance } from './ways/entrance.ts';
import {
  createPartsSql,
  renewToken,
  scriptInParts,
  selectPartsSql,
  untrueOf,
} from './ways/scripts-in-parts.ts';
import { has, lacks, type Reply, type Way } from './ways/way.ts';

/** The paths that need no column, and why. */
const withoutColumn: Readonly<Record<string, string>> = {
  '/db/sql': 'it runs no statement',
  '/boot': 'it takes only a whole database, and then is /db/load',
};

const contentOf = async (entrance: Entrance) => {
  const { schema, tables } = await readObjects(entrance);
  const rows = await query(
    entrance,
    tables.map((table) => `SELECT * FROM "${table}" ORDER BY rowid`),
  );
  return {
    schema,
    tables: Object.fromEntries(tables.map((name, at) => [name, rows[at]?.join(' ')])),
  };
};

type Content = Awaited<ReturnType<typeof contentOf>>;

interface Cell {
  readonly way: Way;
  readonly before: Content;
  readonly reply: Reply;
  readonly after: Content;
}

const isOutcome = ({ error, tables, rows, on }: Outcome, { way, before, reply, after }: Cell) =>
  (on?.(way) ?? true) &&
  (error === undefined ? !reply.hasFailed : reply.hasFailed && error.test(reply.text)) &&
  (rows === undefined || way.traits.includes('no rows') || rows.test(reply.text)) &&
  (tables === undefined
    ? isDeepStrictEqual(after, before)
    : isDeepStrictEqual(after.tables, { ...before.tables, ...tables }));

const describeCell = ({ way, reply, after }: Cell): string =>
  `${way.name} ${reply.hasFailed ? 'fails' : 'succeeds'}, leaves ${JSON.stringify(after.tables)}, and says: ${reply.text.replaceAll(/\s+/g, ' ').slice(0, 600)}`;

test('the rules against wrong results hold on every way in', needsPython, async (t) => {
  const { cluster, senders, ways } = await startWays(t);
  const { owner } = senders;

  const check = (rule: Rule) =>
    t.test(rule.name, async () => {
      await replaceContent(owner, [rule.setup]);
      const before = await contentOf(owner);
      const wrong: string[] = [];
      for (const way of ways.filter(rule.only ?? Boolean)) {
        const reply = await way.run(senders[rule.sender ?? 'owner'], rule.script, rule.method);
        const cell = { way, before, reply, after: await contentOf(owner) };
        const outcomes = [refusalOf(way, rule) ?? rule.outcomes].flat();
        if (!outcomes.some((outcome) => isOutcome(outcome, cell))) wrong.push(describeCell(cell));
        if (!isDeepStrictEqual(cell.after, before)) await replaceContent(owner, [rule.setup]);
      }
      assert.ok(wrong.length === 0, wrong.join('\n'));
    });

  for (const rule of plainRules) await check(rule);

  await t.test('each route that takes SQL has served one of the ways', async () => {
    const metrics = await cluster.responseText(0, '/metrics');
    const unused = sqlPaths.filter((path) => !metrics.includes(`route="${path}"`));
    assert.deepEqual(unused.toSorted(), Object.keys(withoutColumn).toSorted());
  });

  for (const rule of rules) await check(rule);

  await t.test('an error of a script whose token is revoked is true', async () => {
    await replaceContent(owner, [createPartsSql]);
    const replies = new Map<string, Reply>();
    const reload = () => cluster.request(0, '/auth/reload', { method: 'POST' });
    const readParts = async () => (await query(owner, [selectPartsSql]))[0] ?? [];
    // The other ways make one write, or a call for each statement.
    for (const way of ways.filter(has('no rows')).filter(lacks('db', 'load'))) {
      const entrance = renewToken(t, cluster);
      await reload();
      const running = way
        .run(entrance, scriptInParts(way.name, endless))
        .catch(() => ({ hasFailed: true, text: 'closed' }))
        .then((reply) => replies.set(way.name, reply));
      await eventually('the first part is committed', async () => {
        assert.ok(!replies.has(way.name), `${way.name}: ${replies.get(way.name)?.text}`);
        return (await readParts()).some(([call]) => call === way.name);
      });
      renewToken(t, cluster);
      await reload();
      await running;
    }
    assert.deepEqual(untrueOf(replies, await readParts()), []);
  });
});
