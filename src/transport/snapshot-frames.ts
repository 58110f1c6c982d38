// What the two ends of a snapshot's connection have in common.
import { snapshotBytesPerSecondMin, snapshotCheckMs, snapshotExtraMs } from './bounds.ts';
import type { SnapshotAnnouncement } from './transport.ts';

/** Where the frames of such a connection go. */
export interface SnapshotFrames {
  /** Returns why the frame breaks the protocol, else undefined. */
  onFrame(kind: number, payload: Buffer): string | undefined;
  /** Returns why the connection has had its time, else undefined; asked again and again. */
  overdue(nowMs: number): string | undefined;
  /** The connection is gone; called once. */
  onClosed(reason: string): void;
}

/** How long a snapshot may take from its offer on, milliseconds; longer once it has arrived. */
export const snapshotDeadlineMs = (
  { bytes, rawBytes }: Pick<SnapshotAnnouncement, 'bytes' | 'rawBytes'>,
  receivedBytes: number,
): number =>
  snapshotExtraMs +
  (rawBytes / snapshotBytesPerSecondMin) * 1000 +
  (receivedBytes >= bytes ? snapshotCheckMs : 0);
