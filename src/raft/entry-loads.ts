// Entries read from disk for slow followers. They are requested through Ready.loads and cached here
// until they are sent.
import { invariant } from '#base/invariant.ts';
import { loadedRunsMax } from './limits.ts';
import { entryBytes, type LogView } from './log-view.ts';
import type { LoadRequest } from './ready.ts';
import type { Entry, LogIndex } from './types.ts';

/** A leader's loaded entries and outstanding requests. */
export interface EntryLoads {
  /** Runs of entries, newest last, at most `loadedRunsMax`. */
  readonly runs: (readonly Entry[])[];
  /** Requests by first index, and whether each has been passed to the driver. */
  readonly requests: Map<LogIndex, 'new' | 'submitted'>;
}

export const createEntryLoads = (): EntryLoads => ({ runs: [], requests: new Map() });

/** Returns cached entries starting at `from`. On a miss, requests them and returns undefined. */
export const getOrRequestEntries = (
  loads: EntryLoads,
  from: LogIndex,
  bytesMax: number,
): readonly Entry[] | undefined => {
  for (const run of loads.runs) {
    const first = run[0];
    const last = run.at(-1);
    if (first === undefined || last === undefined) continue;
    if (first.index > from || last.index < from) continue;
    return limitSize(run.slice(from - first.index), bytesMax);
  }
  invariant(loads.runs.length <= loadedRunsMax, 'loaded runs are bounded');
  if (!loads.requests.has(from)) loads.requests.set(from, 'new');
  return undefined;
};

const limitSize = (entries: readonly Entry[], bytesMax: number): readonly Entry[] => {
  let bytes = 0;
  const end = entries.findIndex((entry, position) => {
    bytes += entryBytes(entry);
    return position > 0 && bytes > bytesMax;
  });
  return end < 0 ? entries : entries.slice(0, end);
};

/** Caches loaded entries. Drops those that were not requested or are no longer in the log. */
export const cacheLoaded = (loads: EntryLoads, log: LogView, entries: readonly Entry[]): void => {
  const first = entries[0];
  if (first === undefined || !loads.requests.has(first.index)) return;
  for (const [position, entry] of entries.entries()) {
    invariant(entry.index === first.index + position, 'loaded entries have no gap');
    if (!log.matches(entry.index, entry.term)) return;
  }
  loads.requests.delete(first.index);
  loads.runs.push(entries);
  if (loads.runs.length > loadedRunsMax) loads.runs.shift();
};

/** Returns the requests not yet passed to the driver. */
export const takeLoadRequests = (loads: EntryLoads, bytesMax: number): LoadRequest[] => {
  const requests: LoadRequest[] = [];
  for (const [from, stage] of loads.requests) {
    if (stage === 'new') requests.push({ from, bytesMax });
    loads.requests.set(from, 'submitted');
  }
  return requests;
};

/** Whether any request has not yet been passed to the driver. */
export const hasLoadRequests = (loads: EntryLoads): boolean =>
  [...loads.requests.values()].includes('new');

/**
 * Clears outstanding requests once per election timeout, so that they are retried if still needed.
 */
export const clearLoadRequests = (loads: EntryLoads): void => loads.requests.clear();
