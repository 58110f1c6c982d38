// The sending end of one snapshot: offers it, and sends as much as the receiver's window takes. One
// chunk at a time is read, so memory stays small whatever the snapshot's size.
import { snapshotChunkBytes, snapshotWindowBytes } from './bounds.ts';
import { frameKind } from './frame-kind.ts';
import type { PeerConnection } from './peer-connection.ts';
import { decodeSnapshotProgress, encodeSnapshotOffer } from './snapshot-codec.ts';
import { type SnapshotFrames, snapshotDeadlineMs } from './snapshot-frames.ts';
import type { OutgoingSnapshot, SnapshotEnd } from './transport.ts';

/** See the head of this file. */
export class SnapshotSending implements SnapshotFrames {
  readonly #snapshot: OutgoingSnapshot;
  readonly #sinceMs: number;
  #connection: PeerConnection | undefined;
  #accepted = false;
  #sent = 0;
  #received = 0;
  #pumping = false;
  #ended = false;

  constructor(snapshot: OutgoingSnapshot, nowMs: number) {
    this.#snapshot = snapshot;
    this.#sinceMs = nowMs;
  }

  /** The connection is ready. */
  start(connection: PeerConnection): void {
    this.#connection = connection;
    connection.carrySnapshot(this);
    const offer = encodeSnapshotOffer(this.#snapshot.announcement);
    connection.sendSnapshotFrame(frameKind.snapshotOffer, offer);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind !== frameKind.snapshotProgress) return `frame kind ${kind} in answer to a snapshot`;
    const progress = decodeSnapshotProgress(payload);
    if (progress.kind === 'broken') return progress.why;
    const { received, taken } = progress.value;
    if (taken) {
      this.#end({ kind: 'taken' });
      this.#connection?.close('the snapshot was taken');
      return undefined;
    }
    if (received > this.#sent || received < this.#received) return 'progress out of order';
    this.#accepted = true;
    this.#received = received;
    void this.#pump();
    return undefined;
  }

  overdue(nowMs: number): string | undefined {
    const late =
      nowMs - this.#sinceMs >= snapshotDeadlineMs(this.#snapshot.announcement, this.#received);
    return late ? 'the snapshot takes too long' : undefined;
  }

  onClosed(reason: string): void {
    this.fail(reason);
  }

  /** It cannot be sent; says so once. */
  fail(reason: string): void {
    this.#end({ kind: 'failed', reason });
  }

  async #pump(): Promise<void> {
    if (this.#pumping || !this.#accepted) return;
    this.#pumping = true;
    const { bytes } = this.#snapshot.announcement;
    while (!this.#ended && this.#sent < bytes) {
      const wanted = Math.min(snapshotChunkBytes, bytes - this.#sent);
      if (this.#sent + wanted - this.#received > snapshotWindowBytes) break;
      const chunk = await this.#snapshot.read(this.#sent, wanted).catch(() => undefined);
      if (this.#ended) return;
      if (chunk?.length !== wanted) {
        this.#connection?.close('the snapshot can no longer be read');
        return;
      }
      this.#sent += wanted;
      this.#connection?.sendSnapshotFrame(frameKind.snapshotChunk, chunk);
    }
    this.#pumping = false;
  }

  #end(end: SnapshotEnd): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#snapshot.onEnd(end);
  }
}
