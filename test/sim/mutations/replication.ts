// Mutations of configurations, reads, replication, snapshots and limits.
import type { Mutation } from './mutation.ts';

export const replicationMutations: readonly Mutation[] = [
  {
    name: 'a removed leader does not step down',
    file: 'raft/commit.ts',
    find: 'if (!isVoter(membership, state.self)) stepDownRemoved(state, role);',
    replace: '',
  },
  {
    name: 'a demoted voter stays a voter when the joint configuration is left',
    file: 'raft/configuration.ts',
    find: 'for (const node of draft.learnersNext) draft.learners.add(node);',
    replace: 'for (const node of draft.learnersNext) draft.voters.add(node);',
  },
  {
    name: 'a read completes without a confirmation round',
    file: 'raft/read-index.ts',
    find:
      'const confirmed = quorumValue(membershipOf(state), (node) =>\n' +
      '    node === state.self ? reads.lastRound : (role.progress.get(node)?.readRound ?? 0),\n  );',
    replace: 'const confirmed = reads.lastRound;',
  },
  {
    name: 'a pending round is not rechecked when the quorum changes',
    file: 'raft/take-ready.ts',
    find: '  finishReadRounds(state, role);\n  replicate',
    replace: '  if (role.reads.waiting.length > 0) finishReadRounds(state, role);\n  replicate',
  },
  {
    name: 'an acknowledgement of an earlier term counts',
    file: 'raft/step.ts',
    find: "message.kind === 'snapshot';",
    replace: "['snapshot', 'append-reply'].includes(message.kind);",
  },
  {
    name: 'a heartbeat reply from an earlier term counts',
    file: 'raft/step.ts',
    find: 'if (message.term < state.term && !isValidFromStaleTerm(message)) rejectStaleTerm(state, message);',
    replace:
      "if (message.kind === 'heartbeat-reply' && message.term < state.term)\n" +
      '    receive(state, { ...message, term: state.term });\n' +
      '  else if (message.term < state.term && !isValidFromStaleTerm(message)) rejectStaleTerm(state, message);',
  },
  {
    name: 'a read completes before a commit in the current term',
    file: 'raft/read-index.ts',
    find: "if (state.commitIndex < role.barrierIndex) return { kind: 'no-entry-of-own-term-committed' };",
    replace: '',
  },
  {
    name: 'any heartbeat reply confirms a read',
    file: 'raft/handlers/heartbeat-reply.ts',
    find: '  progress.readRound = message.readContext;',
    replace: '  progress.readRound = lastRound;',
  },
  {
    name: 'reads of a former leader are forgotten',
    file: 'raft/role.ts',
    find: 'refuseReads(state, state.role);',
    replace: 'refuseReads;',
  },
  {
    name: 'a durable batch counts entries that were truncated since',
    file: 'raft/persistence.ts',
    find: 'for (const batch of pendingBatches) if (batch.through > through) batch.through = through;',
    replace: '',
  },
  {
    name: 'a truncation is not persisted',
    file: 'raft/persistence.ts',
    find: 'if (truncateFrom === undefined || index < truncateFrom) truncateFrom = index;',
    replace: '',
  },
  {
    name: 'an installed snapshot leaves the old log counted as durable',
    file: 'raft/persistence.ts',
    find: '      capDurableIndex(indexZero);\n',
    replace: '',
  },
  {
    name: 'a follower commits beyond the entries that match the leader',
    file: 'raft/handlers/append.ts',
    find: 'minIndex(message.commitIndex, matchIndex);',
    replace: 'minIndex(message.commitIndex, state.log.lastIndex);',
  },
  {
    name: 'the entry before those of an append is not compared',
    file: 'raft/handlers/append.ts',
    find: 'if (!state.log.matches(message.prevIndex, message.prevTerm)) {',
    replace: 'if (message.prevIndex > state.log.lastIndex) {',
  },
  {
    name: 'equal entries are truncated too',
    file: 'raft/handlers/append.ts',
    find: 'const position = entries.findIndex((entry) => !state.log.matches(entry.index, entry.term));',
    replace: 'const position = entries.findIndex((entry) => entry.index > state.commitIndex);',
  },
  {
    name: 'the commit index in heartbeats is not capped at the match index',
    file: 'raft/replication.ts',
    find: 'const commitIndex = minIndex(progress.match, state.commitIndex);',
    replace: 'const commitIndex = state.commitIndex;',
  },
  {
    name: 'a leader lowers what a follower acknowledged',
    file: 'raft/follower-progress.ts',
    find: 'progress.next = maxIndex(minIndex(indexAfter(matchHint), rejected), indexAfter(progress.match));',
    replace:
      'progress.next = minIndex(indexAfter(matchHint), rejected); progress.match = minIndex(progress.match, matchHint);',
  },
  {
    name: 'lost appends are not detected',
    file: 'raft/handlers/heartbeat-reply.ts',
    find: '    progress.emptyAppendDue = true;',
    replace: '',
  },
  {
    name: 'a waiting probe is never sent again',
    file: 'raft/handlers/heartbeat-reply.ts',
    find: '  if (progress.probeSent) progress.emptyAppendDue = true;\n',
    replace: '',
  },
  {
    name: 'a full window follows every rejection',
    file: 'raft/follower-progress.ts',
    find: '    progress.window = 1;\n',
    replace: '',
  },
  {
    name: 'a stale response ends a probe',
    file: 'raft/handlers/append-reply.ts',
    find: 'matchIndex >= progress.probeEnd;',
    replace: 'matchIndex === progress.match;',
  },
  {
    name: 'a snapshot is installed over entries that are committed',
    file: 'raft/handlers/snapshot.ts',
    find: '  if (index <= state.commitIndex) return;\n',
    replace: '',
  },
  {
    name: 'a snapshot is never installed where the log matches in length',
    file: 'raft/handlers/snapshot.ts',
    find: 'if (state.log.matches(index, indexTerm)) {',
    replace: 'if (index <= state.log.lastIndex) {',
  },
  {
    name: 'loaded entries are not compared with the log',
    file: 'raft/entry-loads.ts',
    find: '    if (!log.matches(entry.index, entry.term)) return;\n',
    replace: '',
  },
  {
    name: 'a leadership transfer asks a voter whose log is behind',
    file: 'raft/transfer.ts',
    find: '  if (!isEligibleTarget(state, role, transfer.to)) return;\n',
    replace: '',
  },
  {
    name: 'a leader removed during a transfer sends TimeoutNow to a second voter',
    file: 'raft/transfer.ts',
    find: '  if (transfer?.timeoutNowSent === true) return;\n',
    replace: '',
  },
  {
    name: 'proposals are accepted during a transfer',
    file: 'raft/propose.ts',
    find: "  if (role.transfer !== undefined) return { kind: 'transfer-in-progress' };\n",
    replace: '',
  },
  {
    name: 'a transfer never times out',
    file: 'raft/transfer.ts',
    find: 'role.transfer.elapsedTicks += 1;',
    replace: 'role.transfer.elapsedTicks += 0;',
  },
  {
    name: 'uncommitted bytes are not bounded',
    file: 'raft/propose.ts',
    find: 'if (role.uncommittedBytes > 0 && bytes > state.options.uncommittedBytesMax) {',
    replace: 'if (bytes < 0) {',
  },
  {
    name: 'an acknowledgement of more than the leader has counts',
    file: 'raft/handlers/append-reply.ts',
    find: 'if (matchIndex > state.log.lastIndex) {',
    replace: 'if (matchIndex < 0) {',
  },
  {
    name: 'messages are not checked',
    file: 'raft/step.ts',
    find: 'if (problem !== undefined) {',
    replace: "if (problem === 'it is for another node') {",
  },
  {
    name: 'a heartbeat moves the commit index beyond the log',
    file: 'raft/handlers/heartbeat.ts',
    find: 'if (message.commitIndex > state.log.lastIndex) reportLostLog(state, message);\n  else if',
    replace: 'if',
  },
  {
    name: 'a second leader of a term is followed',
    file: 'raft/handlers/leader-checks.ts',
    find: '  if (leader !== undefined && leader !== message.from) {',
    replace: '  if (leader === state.self) {',
  },
  {
    name: 'lost appends are not detected after compaction',
    file: 'raft/replication.ts',
    find: '  if (progress.emptyAppendDue && isCompacted(state, progress)) becomeProbe(progress);\n',
    replace: '  if (progress.emptyAppendDue && isCompacted(state, progress)) return;\n',
  },
  {
    name: 'entries are evicted before they are committed',
    file: 'raft/take-ready.ts',
    find: 'state.log.evict(minIndex(submittedIndex, state.commitIndex));',
    replace: 'state.log.evict(submittedIndex);',
  },
  {
    name: 'the term of a torn write is forgotten',
    file: 'raft/raft-state.ts',
    find: 'const isTorn = log.lastTerm > hardState.term;',
    replace: 'const isTorn = log.lastTerm < 0;',
  },
  {
    name: 'the commit index alone is written and synced',
    file: 'raft/persistence.ts',
    find: '      !sameVote(hardState, submittedState),',
    replace:
      '      !sameVote(hardState, submittedState) || hardState.commitIndex > submittedState.commitIndex,',
  },
];
