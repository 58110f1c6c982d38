// The receiving end of one snapshot: takes the offer, hands the bytes on and says how far it has
// come. The sender never is ahead by more than a window, so a slow disk costs no memory. What the
// bytes mean is not looked at here.
import { snapshotChunkBytes, snapshotOfferTimeoutMs, snapshotWindowBytes } from './bounds.ts';
import { frameKind } from './frame-kind.ts';
import type { PeerConnection } from './peer-connection.ts';
import { decodeSnapshotOffer, encodeSnapshotProgress } from './snapshot-codec.ts';
import { type SnapshotFrames, snapshotDeadlineMs } from './snapshot-frames.ts';
import type {
  IncomingSnapshot,
  SnapshotAnnouncement,
  SnapshotTaker,
  TransportOptions,
} from './transport.ts';

/** See the head of this file. */
export class SnapshotReceiving implements SnapshotFrames, IncomingSnapshot {
  readonly #connection: PeerConnection;
  readonly #options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>;
  #sinceMs: number;
  #snapshot: SnapshotAnnouncement | undefined;
  #taker: SnapshotTaker | undefined;
  #arrived = 0;
  #acknowledged = 0;
  /** Whoever takes the snapshot may be ready only when the connection has ended. */
  #closedFor: string | undefined;

  constructor(
    connection: PeerConnection,
    options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>,
  ) {
    this.#connection = connection;
    this.#options = options;
    this.#sinceMs = options.monotonicMs();
    connection.carrySnapshot(this);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind === frameKind.snapshotOffer) return this.#onOffer(payload);
    if (kind === frameKind.snapshotChunk) return this.#onChunk(payload);
    return `frame kind ${kind} on the connection of a snapshot`;
  }

  overdue(nowMs: number): string | undefined {
    const waited = nowMs - this.#sinceMs;
    if (this.#snapshot === undefined) {
      return waited >= snapshotOfferTimeoutMs ? 'no offer of a snapshot in time' : undefined;
    }
    return waited >= snapshotDeadlineMs(this.#snapshot, this.#arrived)
      ? 'the snapshot takes too long'
      : undefined;
  }

  onClosed(reason: string): void {
    this.#closedFor = reason;
    this.#taker?.onClosed(reason);
  }

  accept(taker: SnapshotTaker): void {
    this.#taker = taker;
    if (this.#closedFor === undefined) this.#tell(false);
    else taker.onClosed(this.#closedFor);
  }

  acknowledge(bytes: number): void {
    this.#acknowledged += bytes;
    this.#tell(false);
  }

  taken(): void {
    this.#acknowledged = this.#snapshot?.bytes ?? 0;
    this.#tell(true);
    this.#connection.close('the snapshot was taken');
  }

  refuse(reason: string): void {
    this.#connection.decline(reason);
  }

  #onOffer(payload: Buffer): string | undefined {
    if (this.#snapshot !== undefined) return 'a second snapshot on one connection';
    const offer = decodeSnapshotOffer(payload);
    if (offer.kind === 'broken') return offer.why;
    const { proved } = this.#connection;
    if (!this.#options.policy.allowsMessage(proved, 'snapshotOffer', offer.value.senderTerm)) {
      this.refuse('this peer may not transfer a snapshot');
      return undefined;
    }
    this.#snapshot = offer.value;
    this.#sinceMs = this.#options.monotonicMs();
    this.#options.onSnapshot(proved.name, offer.value, this);
    return undefined;
  }

  #onChunk(payload: Buffer): string | undefined {
    if (this.#snapshot === undefined || this.#taker === undefined) return 'bytes of no snapshot';
    if (payload.length === 0 || payload.length > snapshotChunkBytes) {
      return `${payload.length} bytes of a snapshot at once`;
    }
    this.#arrived += payload.length;
    if (this.#arrived > this.#snapshot.bytes) return 'a snapshot longer than announced';
    if (this.#arrived - this.#acknowledged > snapshotWindowBytes)
      return 'more than the window holds';
    this.#taker.onChunk(payload);
    return undefined;
  }

  #tell(taken: boolean): void {
    const progress = encodeSnapshotProgress({ received: this.#acknowledged, taken });
    this.#connection.sendSnapshotFrame(frameKind.snapshotProgress, progress);
  }
}
