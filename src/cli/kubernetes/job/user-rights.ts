// Decides the rights of one of the chart's users. The values and the operator's edits of the auth
// file can both change them, and a job must never widen them unasked. So, like `kubectl apply`, it
// compares the values with those that it applied last.
import { isDeepStrictEqual } from 'node:util';
import { CodedError } from '#base/errors.ts';

/** An entry of the auth file without its name, password and tokens. */
export type Rights = Readonly<Record<string, unknown>>;

export interface RightsVersions {
  /** In the chart's values. */
  readonly wanted: Rights;
  /** In the auth file. */
  readonly current: Rights;
  /** The values at the last run. Unknown after 1.3, or if the operator has replaced the Secret. */
  readonly applied: Rights | undefined;
}

/** Putting one of these back can only narrow rights, unlike a signer or a longer time limit. */
const restrictions = ['tables', 'allow_from'];

export const permissionsOf = ({ perms }: Rights): readonly string[] =>
  Array.isArray(perms) ? perms : [];

/** @throws CodedError `safety_check` if it cannot tell which of two rules the operator means */
export const mergeRights = (username: string, versions: RightsVersions): Rights => {
  const keys = Object.keys({ perms: [], ...versions.wanted, ...versions.current });
  return Object.fromEntries(
    keys.map((key) => [
      key,
      key === 'perms' ? mergePermissions(versions) : mergeRule(username, key, versions),
    ]),
  );
};

/**
 * The permissions that both the values and the auth file allow, and those that were added to the
 * values since the last run. A permission that was revoked in the file thus stays revoked.
 */
const mergePermissions = ({ wanted, current, applied = wanted }: RightsVersions): string[] => {
  const allows = (rights: Rights, name: string): boolean =>
    permissionsOf(rights).some((held) => held === name || held === 'all');
  return [...new Set([...permissionsOf(wanted), ...permissionsOf(current)])].filter(
    (name) => allows(wanted, name) && (allows(current, name) || !allows(applied, name)),
  );
};

/** A rule in the auth file stays until that rule changes in the values. */
const mergeRule = (username: string, key: string, versions: RightsVersions): unknown => {
  const { applied } = versions;
  const [wanted, current] = [versions.wanted[key], versions.current[key]];
  if (applied !== undefined && !isDeepStrictEqual(applied[key], wanted)) return wanted;
  if (current === undefined) return restrictions.includes(key) ? wanted : undefined;
  if (applied !== undefined || wanted === undefined || isDeepStrictEqual(wanted, current))
    return current;
  const message = `the auth file and the values have different ${key} for the user ${username}`;
  throw new CodedError('safety_check', message, {
    hint: `Set the value users.${username}.${key} as in the auth file. A later upgrade can change it.`,
  });
};
