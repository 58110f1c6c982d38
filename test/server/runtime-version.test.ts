// The pins of Node.js, and how the running version is compared with them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pinnedRuntimes } from '#base/io/platform.ts';
import { checkRuntime } from '#server/runtime-version.ts';
import { runtimePackages } from '../../tools/launcher/platform.mjs';
import { lockedPackage } from '../../tools/package/locked-packages.mjs';

test('the lock file has the pinned runtime and the native packages of each platform', () => {
  assert.deepEqual(Object.keys(runtimePackages), Object.keys(pinnedRuntimes));
  for (const [platform, name] of Object.entries(runtimePackages)) {
    const { version, os, cpu, libc } = lockedPackage(name);
    assert.deepEqual([[os, cpu].join('-'), version], [platform, pinnedRuntimes[platform]]);
    // The package does not declare it. On Alpine, npm would then install a `node` that cannot
    // start, and `npm start` could not say what is wrong.
    if (os === 'linux') assert.deepEqual(libc, ['glibc'], `add "libc" to ${name} in the lock file`);
    for (const prefix of ['sqlite-vec-', '@koromix/koffi-', '@esbuild/']) {
      assert.doesNotThrow(() => lockedPackage(prefix + platform));
    }
  }
});

test("a Node.js older than its platform's pin is refused, and a newer one gets a warning", () => {
  for (const [platform, pinned] of Object.entries(pinnedRuntimes)) {
    assert.equal(checkRuntime(pinned, platform), undefined);
    for (const older of ['24.99.0', '26.2.0', '26.9.1']) {
      assert.throws(() => checkRuntime(older, platform), { code: 'config_invalid' });
    }
    for (const newer of [`${pinned}1`, '26.100.0', '28.0.0']) {
      assert.match(checkRuntime(newer, platform) ?? '', /is newer than the pinned/);
    }
  }
});
