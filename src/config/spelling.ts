// Spelling suggestions for error messages.

const editDistance = (a: string, b: string): number => {
  let row = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitution = (row[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(substitution, (row[j] ?? 0) + 1, (next[j - 1] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
};

/** Returns the known name with the smallest Levenshtein distance. The first wins a tie. */
export const closestName = (name: string, known: readonly string[]): string => {
  let best = known[0] ?? '';
  for (const candidate of known) {
    if (editDistance(name, candidate) < editDistance(name, best)) best = candidate;
  }
  return best;
};
