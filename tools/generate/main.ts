// `npm run generate`: writes every file that follows from the sources. Recorded measurements, such
// as the table of allocations, are left alone, because a change of those needs a reason.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';
import { alarmFiles } from './alarms.ts';
import { versionFiles } from './version.ts';

/** Each compares pages or schemas with their sources, and can write them instead. */
const writingTests = [
  'test/docs/reference.test.ts',
  'test/docs/schemas.test.ts',
  'test/db/sql/reference.test.ts',
];

const run = (...parameters: readonly string[]): void => {
  const env = { ...process.env, STOCKADE_UPDATE: '1' };
  execFileSync(process.execPath, [...process.execArgv, ...parameters], {
    cwd: root,
    env,
    stdio: 'inherit',
  });
};

for (const { path, current, wanted } of [...versionFiles(), ...alarmFiles()]) {
  if (current === wanted) continue;
  writeFileSync(join(root, path), wanted);
  process.stderr.write(`generate: ${path}\n`);
}
run('tools/generate/protocol.mjs');
run('tools/generate/threats.mjs');
run('--test', '--test-reporter=dot', ...writingTests);
