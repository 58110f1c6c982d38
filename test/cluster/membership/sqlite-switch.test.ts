// When the leader proposes the switch to a newer SQLite.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { SqliteSwitch } from '#cluster/membership/sqlite-switch.ts';
import { LeaderTasks } from '#replication/leader-tasks.ts';

const createLeader = (findDamage: () => readonly string[] = () => []) => {
  let nowMs = 0;
  const ignore = (): void => undefined;
  const tasks = new LeaderTasks({
    alarms: { raise: ignore, clear: ignore },
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
    log: { warn: ignore },
  });
  const versions = new Map([
    ['n2', ['old', 'new']],
    ['n3', ['old', 'new']],
  ]);
  const proposed: string[] = [];
  const sqliteSwitch = new SqliteSwitch({
    newest: 'new',
    current: () => proposed.at(-1) ?? 'old',
    mayPropose: () => true,
    otherMembers: () => [...versions.keys()],
    versionsOf: (name) => versions.get(name) ?? [],
    findDamage: async () => findDamage(),
    propose: async (version) => void proposed.push(version),
    tasks,
  });
  const passMinute = async (): Promise<readonly string[]> => {
    nowMs += 60_000;
    tasks.tick();
    await nextTurn();
    return proposed;
  };
  return { versions, sqliteSwitch, passMinute };
};

test('the switch waits for the last member, and is proposed once', async () => {
  const { versions, sqliteSwitch, passMinute } = createLeader();
  for (const lacking of [[], ['old']]) {
    versions.set('n3', lacking);
    assert.deepEqual(await passMinute(), []);
    assert.deepEqual(sqliteSwitch.status()?.waits_for, ['n3']);
  }
  versions.set('n3', ['old', 'new']);
  await passMinute();
  assert.deepEqual(await passMinute(), ['new']);
  assert.equal(sqliteSwitch.status(), null);
});

test('a member that goes back during the check prevents the switch', async () => {
  const { versions, passMinute } = createLeader(() => {
    versions.set('n3', ['old']);
    return [];
  });
  assert.deepEqual(await passMinute(), []);
});

test('a table that the new version finds damaged delays the switch, and is named', async () => {
  const damaged = ['bill'];
  const { sqliteSwitch, passMinute } = createLeader(() => damaged.splice(0));
  assert.deepEqual(await passMinute(), []);
  assert.match(sqliteSwitch.status()?.last_failure?.error ?? '', /SQLite new: .*damage in bill/);
  assert.deepEqual(await passMinute(), ['new']);
});
