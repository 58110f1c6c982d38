// Formats messages and Readys for golden transcripts and simulator traces.
import { unreachable } from '#base/invariant.ts';
import { describeMembership } from '#raft/describe.ts';
import type { Message } from '#raft/message.ts';
import type { Ready } from '#raft/ready.ts';
import type { Entry, HardState } from '#raft/types.ts';

/** `index/term kind bytes`. */
const describeEntry = (entry: Entry): string =>
  `${entry.index}/${entry.term} ${entry.kind} ${entry.data.length}`;

const describeBody = (message: Message): string => {
  switch (message.kind) {
    case 'append': {
      const entries = message.entries.map((entry) => ` [${describeEntry(entry)}]`).join('');
      return `prev=${message.prevIndex}/${message.prevTerm} commit=${message.commitIndex}${entries}`;
    }
    case 'append-reply':
      return message.accepted
        ? `match=${message.matchIndex}`
        : `rejected=${message.rejectedIndex} hint=${message.hintIndex}/${message.hintTerm} ` +
            `last=${message.lastIndex}`;
    case 'vote-request': {
      const flags = `${message.preVote ? ' pre' : ''}${message.transfer ? ' transfer' : ''}`;
      return `last=${message.lastIndex}/${message.lastTerm}${flags}`;
    }
    case 'vote-reply':
      return `${message.granted ? 'granted' : 'refused'}${message.preVote ? ' pre' : ''}`;
    case 'heartbeat':
      return `commit=${message.commitIndex} read=${message.readContext}`;
    case 'heartbeat-reply':
      return `read=${message.readContext}`;
    case 'snapshot':
      return `at=${message.index}/${message.indexTerm} ${describeMembership(message.membership)}`;
    case 'timeout-now':
      return '';
    default:
      return unreachable(message);
  }
};

/** `from->to kind term=T ...`. */
export const describeMessage = (message: Message): string =>
  `${message.from}->${message.to} ${message.kind} term=${message.term} ${describeBody(message)}`.trimEnd();

const describeHardState = ({ term, votedFor, commitIndex }: HardState): string =>
  `term=${term} voted=${votedFor ?? '-'} commit=${commitIndex}`;

/** One line per non-empty part of a Ready, in processing order. */
export const describeReady = (ready: Ready): readonly string[] => {
  const { role, term, leader } = ready.softState;
  const { snapshot, truncateFrom, hardState } = ready;
  const batch = ready.mustSync ? ` batch=${ready.sequence}` : '';
  return [
    `${role} term=${term} leader=${leader ?? '-'} applicable=${ready.commitIndex}${batch}`,
    ...(snapshot === undefined ? [] : [`reset to snapshot ${snapshot.index}/${snapshot.term}`]),
    ...(truncateFrom === undefined ? [] : [`truncate from ${truncateFrom}`]),
    ...ready.entries.map((entry) => `write ${describeEntry(entry)}`),
    ...(hardState === undefined ? [] : [`write ${describeHardState(hardState)}`]),
    ...ready.messagesNow.map((message) => `send ${describeMessage(message)}`),
    ...ready.messagesAfterSync.map((message) => `after sync ${describeMessage(message)}`),
    ...ready.readStates.map(
      ({ context, index, refused }) => `read ${context} ${refused ? 'refused' : `at ${index}`}`,
    ),
    ...ready.loads.map(({ from, bytesMax }) => `load from ${from}, ${bytesMax} bytes`),
    ...ready.snapshotRequests.map(({ message }) => `snapshot for ${describeMessage(message)}`),
    ...ready.alarms.map((alarm) => `alarm ${alarm.kind} ${alarm.node}`),
  ];
};
