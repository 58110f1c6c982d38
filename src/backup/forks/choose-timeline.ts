// Decides which timeline a leader writes, and which others hold a competing history, by comparing
// the digests in a store with its own log (docs/internals/formats/backup.md).
import type { Segment } from '#backup/store/object-names.ts';
import type { KnownEnd, Survey, TimelineSurvey } from './survey.ts';

/** Whose last entry a segment has. `unknown`: the log no longer reaches back to it. */
export type Origin = 'own' | 'foreign' | 'unknown';

/** What a confirmed leader knows of its cluster's history. */
export interface OwnHistory {
  readonly originOf: (segment: Segment) => Promise<Origin>;
  /** Whether `stockade recover` has run since the run from `startIndex` to `last` was written. */
  readonly isRecovered: (last: Segment, startIndex: number) => boolean;
  /** Nodes keep it in memory, so it shows that the cluster has been running since. */
  readonly known: KnownEnd | undefined;
}

/** `rivals` are the timelines that were written beside this cluster's. */
export type TimelineChoice = { readonly timeline: number; readonly rivals: readonly number[] } & (
  | { readonly kind: 'continue'; readonly last: Segment }
  | {
      readonly kind: 'begin';
      /** Set if a rival has taken over this cluster's timeline after this entry. */
      readonly shared: KnownEnd | undefined;
    }
);

export const chooseTimeline = async (survey: Survey, own: OwnHistory): Promise<TimelineChoice> => {
  const { timelines } = survey;
  const { known } = own;
  const last = await findContinuation(survey, own);
  if (last !== undefined) {
    const { timeline } = last;
    const rivals = timelines.map((one) => one.timeline).filter((other) => other > timeline);
    return { kind: 'continue', timeline, last, rivals };
  }
  const newest = timelines.at(-1);
  const rivals: number[] = [];
  let shared: KnownEnd | undefined;
  // A cluster that has just started cannot tell a rival from the history that it replaces.
  for (const one of timelines.filter(({ timeline }) => known && timeline >= known.timeline)) {
    const index = await findDivergence(one, own);
    if (index === undefined) continue;
    rivals.push(one.timeline);
    if (one.timeline === known?.timeline) shared = { timeline: one.timeline, index };
  }
  if (known === undefined && newest?.mixedIndex !== undefined) rivals.push(newest.timeline);
  // The store may look empty only because it is not mounted.
  const timeline = Math.max(newest?.timeline ?? 0, known?.timeline ?? 0) + 1;
  return { kind: 'begin', timeline, rivals, shared };
};

/** Whether a restore would take entries that are not this cluster's, with no marker to stop it. */
export const hasUnmarkedRival = async (
  survey: Survey,
  timeline: number,
  own: OwnHistory,
): Promise<boolean> => {
  for (const one of survey.timelines) {
    if (one.timeline > timeline && !isMarked(survey, timeline, one.timeline)) return true;
    if (one.timeline === timeline && (await findDivergence(one, own)) !== undefined) return true;
  }
  return false;
};

/** Whether the store has the marker of a fork between two timelines. */
export const isMarked = ({ markers }: Survey, earlier: number, later: number): boolean =>
  markers.some((one) => one.kind === 'fork' && one.earlier === earlier && one.later === later);

/** The last segment of the highest timeline that the log continues. */
const findContinuation = async (survey: Survey, own: OwnHistory): Promise<Segment | undefined> => {
  let found: Segment | undefined;
  for (const one of survey.timelines) {
    const { timeline, last, startIndex } = one;
    // An idle rival's timeline ends with an entry that both have.
    const isRival = found !== undefined && isMarked(survey, found.timeline, timeline);
    if (isRival && (last?.lastIndex ?? 0) <= (found?.lastIndex ?? 0)) continue;
    if (last === undefined) {
      // It has lost its segments. Its backups would hide what an earlier timeline gains.
      found = undefined;
      continue;
    }
    const continues =
      !hasMoved(survey, last) &&
      !own.isRecovered(last, startIndex) &&
      (await own.originOf(last)) === 'own' &&
      (await findDivergence(one, own)) === undefined;
    if (continues) found = last;
  }
  return found;
};

/** Whether another timeline goes on from this segment, as when a rival's entries are discarded. */
const hasMoved = ({ markers, timelines }: Survey, last: Segment): boolean =>
  markers
    .filter((marker) => marker.kind === 'branch')
    .filter(({ parent, index }) => parent === last.timeline && index >= last.lastIndex)
    .some((branch) => timelines.some(({ timeline }) => timeline === branch.timeline));

/** The entry after which a timeline may not be this cluster's. Undefined if nothing is foreign. */
const findDivergence = async (
  { samples, mixedIndex }: TimelineSurvey,
  { originOf, known }: OwnHistory,
): Promise<number | undefined> => {
  const foreign = mixedIndex === undefined ? [] : [mixedIndex];
  const doubtful: number[] = [];
  for (const segment of samples) {
    const origin = await originOf(segment);
    const isNew = segment.lastIndex > (known?.index ?? 0);
    if (origin === 'foreign') foreign.push(segment.firstIndex - 1);
    else if (origin === 'unknown' && isNew) doubtful.push(segment.firstIndex - 1);
  }
  return foreign.length === 0 ? undefined : Math.min(...foreign, ...doubtful);
};
