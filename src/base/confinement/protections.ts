// Names the protections that a node lacks, for its log, `/status` and `stockade check`.
import { realpathSync } from 'node:fs';
import { CodedError } from '#base/errors.ts';
import type { Support } from './plan.ts';
import { landlockVersions } from './restrict.ts';
import type { ConfinementMode } from './rights.ts';
import { runtimeGrants, serverPrograms } from './runtime-paths.ts';
import { confinementSupport, useConfinement } from './support.ts';

export interface MissingProtection {
  readonly name: 'files' | 'system_calls' | 'signals' | 'capabilities';
  readonly reason: string;
}

const realPathOf = (path: string): string => {
  try {
    return realpathSync.native(path);
  } catch {
    return path;
  }
};

const filesProblem = (support: Support, secrets: readonly string[]): string | undefined => {
  if (support.landlock === 0) return 'it needs Landlock, from Linux 5.19';
  if (support.landlock < landlockVersions.renames) {
    return 'before Linux 5.19, Landlock confines only processes that change no files';
  }
  const readable = [...runtimeGrants(support).read, ...serverPrograms].map(realPathOf);
  const exposed = secrets.find((secret) =>
    readable.some((directory) => realPathOf(secret).startsWith(`${directory}/`)),
  );
  return exposed && `${exposed} is among the programs and libraries, which every process reads`;
};

/** @param secrets files and directories that no confined process may read */
export const missingProtections = (
  support: Support | 'off',
  secrets: readonly string[],
): readonly MissingProtection[] => {
  const names = ['files', 'system_calls', 'signals', 'capabilities'] as const;
  if (support === 'off') return names.map((name) => ({ name, reason: 'it is turned off' }));
  const canLaunch = support.seccomp || support.landlock > 0;
  const problems = {
    files: filesProblem(support, secrets),
    system_calls: support.seccomp ? undefined : 'it needs seccomp',
    signals:
      support.landlock >= landlockVersions.signals
        ? undefined
        : 'it needs Landlock, from Linux 6.12',
    capabilities: canLaunch && support.capabilities ? undefined : 'they cannot be dropped',
  };
  const findings = support.problems.length === 0 ? '' : ` (${support.problems.join('; ')})`;
  return names.flatMap((name) => {
    const problem = problems[name];
    return problem === undefined ? [] : [{ name, reason: problem + findings }];
  });
};

export const describeMissing = (missing: readonly MissingProtection[]): string =>
  missing.map(({ name, reason }) => `${name}: ${reason}`).join('; ');

export const missingProtectionsHint = 'See docs/security/threat-model.md#confinement.';

/**
 * Applies the setting to this process's future children, and returns what they will lack.
 *
 * @throws CodedError `config_invalid` if the mode is `required` and something is missing
 */
export const applyConfinement = (
  mode: ConfinementMode,
  secrets: readonly string[],
): readonly MissingProtection[] => {
  useConfinement(mode !== 'insecure-off');
  const missing = missingProtections(confinementSupport(), secrets);
  if (mode !== 'required' || missing.length === 0) return missing;
  throw new CodedError(
    'config_invalid',
    `node.confinement is required, but protections are missing: ${describeMissing(missing)}`,
    { hint: `Provide them, or set node.confinement to on. ${missingProtectionsHint}` },
  );
};
