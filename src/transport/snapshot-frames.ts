// What the two ends of an image's connection have in common.
import { imageBytesPerSecondMin, imageCheckMs, imageExtraMs } from './bounds.ts';
import type { ImageAnnouncement } from './transport.ts';

/** Where the frames of such a connection go. */
export interface ImageFrames {
  /** Returns why the frame breaks the protocol, else undefined. */
  onFrame(kind: number, payload: Buffer): string | undefined;
  /** Returns why the connection has had its time, else undefined; asked again and again. */
  overdue(nowMs: number): string | undefined;
  /** The connection is gone; called once. */
  onClosed(reason: string): void;
}

/** How long an image may take from its offer on, milliseconds; longer once it has arrived. */
export const imageDeadlineMs = (
  { bytes, rawBytes }: Pick<ImageAnnouncement, 'bytes' | 'rawBytes'>,
  receivedBytes: number,
): number =>
  imageExtraMs +
  (rawBytes / imageBytesPerSecondMin) * 1000 +
  (receivedBytes >= bytes ? imageCheckMs : 0);
