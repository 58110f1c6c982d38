// Decides which timeline a leader writes (docs/internals/formats.md#backup-stores).
//
// A timeline should hold the entries of one log, and a restore takes the highest timeline. Both
// assumptions fail when a copy of a node writes to its original's store. Another timeline that such
// a second writer uses is called a rival here. The choice keeps four invariants:
//
// 1. A leader appends only to a timeline that its log provably continues (compare-log.ts). In any
//    doubt it begins a new one, which costs a backup and is always safe.
// 2. If a leader's timeline is not the highest, the higher ones are rivals. The caller marks each
//    as a fork, so that a restore asks the operator instead of returning the rival's data.
// 3. The highest timeline is a rival too, if it has entries that a starting cluster lacks. That
//    cluster has come back from a disk snapshot, or empty. The exception is `stockade recover`,
//    which gives up entries on purpose.
// 4. A cluster that is the store's only writer finds no rival, even if a former leader's upload
//    arrives late.
import type { Segment } from '#backup/store/object-names.ts';
import { type OwnLog, originOfRun, originOfSegment } from './compare-log.ts';
import type { KnownEnd, Survey, TimelineSurvey } from './survey.ts';

/** What a confirmed leader knows of its cluster's history. */
export interface OwnHistory {
  readonly log: OwnLog;
  /** Whether `stockade recover` has run since the run from `startIndex` to `last` was written. */
  readonly isRecovered: (last: Segment, startIndex: number) => boolean;
  /** Nodes keep this only in memory, so it is undefined after the whole cluster has restarted. */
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

/** Continues the highest timeline that the log continues, or else begins one above all others. */
export const chooseTimeline = async (survey: Survey, own: OwnHistory): Promise<TimelineChoice> => {
  const numbers = survey.timelines.map(({ timeline }) => timeline);
  const last = await findContinuation(survey, own);
  if (last !== undefined) {
    const rivals = numbers.filter((other) => other > last.timeline);
    return { kind: 'continue', timeline: last.timeline, last, rivals };
  }
  // The known timeline counts too: the store may look empty only because it is not mounted.
  const timeline = Math.max(numbers.at(-1) ?? 0, own.known?.timeline ?? 0) + 1;
  return { kind: 'begin', timeline, ...(await findRivalsOfNewTimeline(survey, own)) };
};

/** Whether a restore would take entries that are not this cluster's, with no marker to stop it. */
export const hasUnmarkedRival = async (
  survey: Survey,
  timeline: number,
  own: OwnHistory,
): Promise<boolean> => {
  for (const stored of survey.timelines) {
    if (stored.timeline > timeline && !isMarked(survey, timeline, stored.timeline)) return true;
    if (stored.timeline !== timeline) continue;
    if ((await findDivergence(stored, own)) !== undefined) return true;
  }
  return false;
};

/** Whether the store has the marker of a fork between two timelines. */
export const isMarked = ({ markers }: Survey, earlier: number, later: number): boolean =>
  markers.some((one) => one.kind === 'fork' && one.earlier === earlier && one.later === later);

/** The segment after which the leader may append. Each higher timeline can overrule a lower one. */
const findContinuation = async (survey: Survey, own: OwnHistory): Promise<Segment | undefined> => {
  let found: Segment | undefined;
  for (const stored of survey.timelines) {
    if (found !== undefined && isIdleRival(survey, stored, found)) continue;
    const relation = await relationToLog(survey, stored, own);
    if (relation === 'continued') found = stored.end?.last;
    // A restore would prefer this timeline to a lower one, and to call it a rival might be a false
    // alarm. Only a new timeline above it avoids both.
    else if (relation === 'undecidable') found = undefined;
  }
  return found;
};

/** A known rival that has written nothing yet ends with an entry that this log has too. */
const isIdleRival = (survey: Survey, stored: TimelineSurvey, ownLast: Segment): boolean =>
  isMarked(survey, ownLast.timeline, stored.timeline) &&
  (stored.end?.last.lastIndex ?? 0) <= ownLast.lastIndex;

const relationToLog = async (
  survey: Survey,
  stored: TimelineSurvey,
  own: OwnHistory,
): Promise<'continued' | 'separate' | 'undecidable'> => {
  const { timeline, end, startIndex } = stored;
  if (end === undefined) return 'undecidable';
  if (hasBranchedOff(survey, end.last) || own.isRecovered(end.last, startIndex)) return 'separate';
  const provenIndex = own.known?.timeline === timeline ? own.known.index : 0;
  const origin = await originOfRun(end, own.log, provenIndex);
  if (origin === 'foreign' || origin === 'unknown') return 'separate';
  if ((await findDivergence(stored, own)) !== undefined) return 'separate';
  return origin === 'own' ? 'continued' : 'undecidable';
};

/**
 * Whether another timeline goes on from this segment. Once a rival's entries are discarded, the
 * timeline that the cluster has left ends with the cluster's own entries again, but stays closed.
 */
const hasBranchedOff = ({ markers, timelines }: Survey, last: Segment): boolean =>
  markers
    .filter((marker) => marker.kind === 'branch')
    .filter(({ parent, index }) => parent === last.timeline && index >= last.lastIndex)
    .some((branch) => timelines.some(({ timeline }) => timeline === branch.timeline));

/** The timelines with foreign entries, among those that the cluster has not already left behind. */
const findRivalsOfNewTimeline = async ({ timelines }: Survey, own: OwnHistory) => {
  const { known } = own;
  if (known === undefined) {
    const newest = timelines.at(-1);
    const isRival = newest !== undefined && (await isRivalAtStart(newest, own));
    // The sampled segments do not show the last entry that both histories share, so the new
    // timeline cannot be recorded as a branch of the old one.
    return { rivals: isRival ? [newest.timeline] : [], shared: undefined };
  }
  const rivals: number[] = [];
  let shared: KnownEnd | undefined;
  for (const stored of timelines.filter(({ timeline }) => timeline >= known.timeline)) {
    const index = await findDivergence(stored, own);
    if (index === undefined) continue;
    rivals.push(stored.timeline);
    if (stored.timeline === known.timeline) shared = { timeline: known.timeline, index };
  }
  return { rivals, shared };
};

/** After a recovery, only a timeline that contradicts itself proves that there were two writers. */
const isRivalAtStart = async (stored: TimelineSurvey, own: OwnHistory): Promise<boolean> => {
  const { end, startIndex, mixedIndex } = stored;
  if (end !== undefined && own.isRecovered(end.last, startIndex)) return mixedIndex !== undefined;
  return (await findDivergence(stored, own)) !== undefined;
};

/**
 * The entry after which a timeline may not be this cluster's. Undefined if nothing is foreign.
 * A new segment that cannot be compared is no evidence of a rival, but may be the rival's first.
 */
const findDivergence = async (
  { samples, mixedIndex }: TimelineSurvey,
  { log, known }: OwnHistory,
): Promise<number | undefined> => {
  const foreign = mixedIndex === undefined ? [] : [mixedIndex];
  const doubtful: number[] = [];
  for (const segment of samples) {
    const origin = await originOfSegment(segment, log);
    const isNew = segment.lastIndex > (known?.index ?? 0);
    if (origin === 'foreign') foreign.push(segment.firstIndex - 1);
    else if (origin !== 'own' && isNew) doubtful.push(segment.firstIndex - 1);
  }
  return foreign.length === 0 ? undefined : Math.min(...foreign, ...doubtful);
};
