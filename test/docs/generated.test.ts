// The files that follow from the version and from the table of alarms.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { reportedAlarms } from '#cli/cluster/reported-alarms.ts';
import { alarmFiles } from '../../tools/generate/alarms.ts';
import { versionFiles } from '../../tools/generate/version.ts';

for (const { path, current, wanted } of [...versionFiles(), ...alarmFiles()]) {
  test(`${path} is up to date (npm run generate writes it)`, () => assert.equal(current, wanted));
}

test('commands show the worst alarms first, each with what to do', () => {
  const alarms = reportedAlarms([
    { name: 'n1', alarms: ['token_expiring: in 73 days'] },
    { name: 'n2', alarms: ['disk_full: no space', 'of_a_later_release: ?'] },
  ]);
  assert.deepEqual(
    alarms.map(({ node, advice }) => `${node} ${advice}`),
    [
      'n2 Act now: Free disk space. See docs/guides/recovery.md#a-disk-is-full',
      'n2 Act now: Run `stockade status` on that node.',
      'n1 Can wait: Replace the token, then revoke it. Or renew the client certificate. See docs/guides/users.md',
    ],
  );
});
