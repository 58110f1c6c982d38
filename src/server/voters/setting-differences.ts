// Finds the settings on which voters disagree for longer than a rolling change takes.
import type { KnownVoter } from '#cluster/peers/profile-message.ts';

/** Long enough to restart the voters one at a time. */
const graceMs = 15 * 60_000;

/**
 * A sentence for each differing setting, by key. A voter that does not report a key, for example
 * because its release lacks it, has no say on it.
 */
const differencesAmong = (voters: readonly KnownVoter[]): ReadonlyMap<string, string> => {
  const reported = voters.flatMap(({ name, profile }) =>
    (profile?.settings ?? []).map((setting) => ({ ...setting, name })),
  );
  const differences = new Map<string, string>();
  for (const [key, reports] of Map.groupBy(reported, (report) => report.key)) {
    const groups = [...Map.groupBy(reports, ({ value }) => value).values()];
    if (groups.length === 1) continue;
    const parts = groups.map(
      (group) => `${group[0]?.text || 'not set'} on ${group.map(({ name }) => name).join(' and ')}`,
    );
    differences.set(key, `${key} is ${parts.join(', but ')}`);
  }
  return differences;
};

/** The differences by key, without voters that are down: their files may have been changed. */
export const currentDifferences = (voters: readonly KnownVoter[]): ReadonlyMap<string, string> =>
  differencesAmong(voters.filter(({ state }) => state === 'current'));

export class LastingDifferences {
  /** The monotonic time since which each key has differed. */
  #sinceMs: ReadonlyMap<string, number> = new Map();

  /** Takes note of the voters, and returns the text of the alarm if one is due. */
  update(voters: readonly KnownVoter[], nowMs: number): string | undefined {
    // Voters that are down count here, so that a restart without a fix does not reset the time.
    const keys = [...differencesAmong(voters).keys()];
    this.#sinceMs = new Map(keys.map((key) => [key, this.#sinceMs.get(key) ?? nowMs]));
    const lasting = [...currentDifferences(voters)]
      .filter(([key]) => nowMs - (this.#sinceMs.get(key) ?? nowMs) >= graceMs)
      .map(([, sentence]) => sentence);
    if (lasting.length === 0) return undefined;
    return `what the cluster does depends on which voter leads: ${lasting.join('; ')}. Give all voters the same values, and restart them one at a time.`;
  }
}
