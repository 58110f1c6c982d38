// What tests need of the machine. Without it a test is skipped, except in CI, where it fails.
// `.ci/run` installs the third-party programs.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import type { TestContext } from 'node:test';
import { describeMissingCommit, findCommit } from '#test/e2e/support/old-release.ts';

const maySkip = process.env['CI'] === undefined;

interface Requirement {
  readonly skip: string | false;
}

/** Test options that skip a test unless `isMet`. In CI the test runs, and fails. */
export const requiresThat = (isMet: boolean, reason: string): Requirement => ({
  skip: maySkip && !isMet && reason,
});

/** As `requiresThat`, for programs that are given by name or path. */
export const requires = (...programs: readonly string[]): Requirement => {
  const missing = programs.find((name) => spawnSync('which', [name]).status !== 0);
  return requiresThat(missing === undefined, `${missing} is not installed`);
};

/**
 * Skips a test if the checkout lacks a commit, even in CI, which may get a shallow clone and cannot
 * install history. Under `.ci/run --all` the test runs, and fails.
 */
export const requiresCommit = (commit: string): Requirement => {
  const runs = process.env['STOCKADE_TEST_ALL'] === '1' || findCommit(commit) !== undefined;
  return { skip: !runs && describeMissingCommit(commit) };
};

/** For what only a running test can find out. The caller must return. */
export const skipOutsideCi = (t: TestContext, reason: string): void => {
  assert.ok(maySkip, reason);
  t.skip(reason);
};
