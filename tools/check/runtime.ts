// Fails if npm's registry has a newer Node.js of the pinned major version, for any platform.
//
//   npm run check:runtime
import { execFileSync } from 'node:child_process';
import { pinnedRuntimes } from '#base/io/platform.ts';
import { compareVersions } from '#server/runtime-version.ts';
import { runtimePackages } from '../launcher/platform.mjs';

for (const [platform, name] of Object.entries(runtimePackages)) {
  const pinned = pinnedRuntimes[platform];
  const query = ['view', `${name}@^${pinned}`, 'version', '--json'];
  const versions: string | string[] = JSON.parse(execFileSync('npm', query, { encoding: 'utf8' }));
  const newest = [versions].flat().sort(compareVersions).at(-1);
  if (newest === pinned) {
    process.stdout.write(`${name} ${pinned} is the newest\n`);
  } else {
    process.stdout.write(`${name} ${pinned} is out of date: pin ${newest}\n`);
    process.exitCode = 1;
  }
}
