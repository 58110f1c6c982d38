// Collects output for the next Ready. A vote and an acknowledgement are promises, which a node must
// keep after a crash: it could otherwise vote twice in a term, or lack an entry that was committed
// on its word. So such a message waits for the sync of what it promises. All others leave at once,
// which lets a leader write in parallel with its followers, and heartbeats pass a slow disk.
import { unreachable } from '#base/invariant.ts';
import { alarmsMax } from './limits.ts';
import type { Message } from './message.ts';
import type { Alarm, ReadState, SnapshotRequest } from './ready.ts';
import type { LogIndex } from './types.ts';

/** The parts of a Ready that accumulate during a turn. */
export interface Outbox {
  messagesNow: Message[];
  messagesAfterSync: Message[];
  readStates: ReadState[];
  snapshotRequests: SnapshotRequest[];
  alarms: Alarm[];
}

/** An empty outbox. */
export const createOutbox = (): Outbox => ({
  messagesNow: [],
  messagesAfterSync: [],
  readStates: [],
  snapshotRequests: [],
  alarms: [],
});

/**
 * Whether a message may be sent before the next sync (dissertation 3.8, 10.2.1).
 *
 * @param termIsDurable whether the sender's current term is on disk
 */
const maySendBeforeSync = (message: Message, termIsDurable: boolean): boolean => {
  switch (message.kind) {
    // The leader writes in parallel with its followers, and its term is already durable.
    case 'append':
    case 'heartbeat':
    case 'snapshot':
    case 'timeout-now':
      return true;
    // Acknowledges entries or reports the end of the log.
    case 'append-reply':
      return false;
    // A vote request implies a vote for the sender. A PreVote request is not binding (9.6).
    case 'vote-request':
      return message.preVote;
    case 'vote-reply':
      return message.preVote && termIsDurable;
    case 'heartbeat-reply':
      return termIsDurable;
    default:
      return unreachable(message);
  }
};

/** Queues a message for sending before or after the sync. */
export const enqueue = (outbox: Outbox, message: Message, termIsDurable: boolean): void => {
  if (maySendBeforeSync(message, termIsDurable)) outbox.messagesNow.push(message);
  else outbox.messagesAfterSync.push(message);
};

/** Queues an alarm, up to `alarmsMax`. */
export const raiseAlarm = (outbox: Outbox, alarm: Alarm): void => {
  if (outbox.alarms.length < alarmsMax) outbox.alarms.push(alarm);
};

/**
 * Drops unsent acknowledgements of entries from `index` on, which are being truncated and may never
 * reach the disk. Losing an acknowledgement is safe.
 */
export const retractAcknowledgements = (outbox: Outbox, index: LogIndex): void => {
  outbox.messagesAfterSync = outbox.messagesAfterSync.filter(
    (message) => message.kind !== 'append-reply' || !message.accepted || message.matchIndex < index,
  );
};
