// The small objects with which a cluster says what its backups and segments cannot
// (docs/internals/formats.md#backup-stores). Releases before 1.3 ignore them.
import { unreachable } from '#base/invariant.ts';
import { type BackupStore, writeObject } from './backup-store.ts';

/** `cluster` is a short ID. */
export type Marker = { readonly cluster: string } & (
  | {
      /** Its content identifies the process that archives. */
      readonly kind: 'claim';
    }
  | {
      /** Both timelines were in use at once. */
      readonly kind: 'fork';
      readonly earlier: number;
      readonly later: number;
    }
  | {
      /** Up to `index`, the entries of `timeline` are those of `parent`. */
      readonly kind: 'branch';
      readonly timeline: number;
      readonly parent: number;
      readonly index: number;
    }
  | {
      /** A voter had applied the entry `index`, and its leader did not archive. */
      readonly kind: 'unarchived';
      readonly index: number;
    }
  | {
      /** Its content is the deny list at the entry `index`. */
      readonly kind: 'denials';
      readonly timeline: number;
      readonly index: number;
    }
  | {
      /** The retention that the cluster applies. A period of 0 stands for `off`. */
      readonly kind: 'retention';
      readonly periodMs: number;
      readonly count: number;
    }
);

export const markerNameOf = (marker: Marker): string => {
  const stem = `stockade-${marker.kind}-${marker.cluster}`;
  switch (marker.kind) {
    case 'claim':
      return stem;
    case 'fork':
      return `${stem}-${marker.earlier}-${marker.later}`;
    case 'branch':
      return `${stem}-${marker.timeline}-${marker.parent}-${marker.index}`;
    case 'unarchived':
      return `${stem}-${marker.index}`;
    case 'denials':
      return `${stem}-${marker.timeline}-${marker.index}`;
    case 'retention':
      return `${stem}-${marker.periodMs}-${marker.count}`;
    default:
      return unreachable(marker);
  }
};

const markerPattern = /^stockade-[a-z]+-[0-9a-f]{8}(?:-\d{1,16}){0,3}$/;

/** Undefined if `name` is not that of a marker. */
export const markerFrom = (name: string): Marker | undefined => {
  if (!markerPattern.test(name)) return undefined;
  const [, , cluster = '', ...numbers] = name.split('-');
  const [first = 0, second = 0, third = 0] = numbers.map(Number);
  const candidates: readonly Marker[] = [
    { kind: 'claim', cluster },
    { kind: 'fork', cluster, earlier: first, later: second },
    { kind: 'branch', cluster, timeline: first, parent: second, index: third },
    { kind: 'unarchived', cluster, index: first },
    { kind: 'denials', cluster, timeline: first, index: second },
    { kind: 'retention', cluster, periodMs: first, count: second },
  ];
  return candidates.find((marker) => markerNameOf(marker) === name);
};

/** @throws CodedError `store_failed`, `disk_full` */
export const writeMarker = (store: BackupStore, marker: Marker): Promise<void> =>
  writeObject(store, markerNameOf(marker), Buffer.from('\n'));
