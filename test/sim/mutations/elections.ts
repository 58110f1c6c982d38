// Mutations of persistence, voting, quorums and configurations.
import type { Mutation } from './mutation.ts';

export const electionMutations: readonly Mutation[] = [
  {
    name: 'a vote reply does not wait for the disk',
    file: 'raft/outbox.ts',
    find: 'return message.preVote && termIsDurable;',
    replace: 'return true;',
  },
  {
    name: 'a vote request does not wait for the disk',
    file: 'raft/outbox.ts',
    find: '      return message.preVote;',
    replace: '      return true;',
  },
  {
    name: 'an acknowledgement does not wait for the disk',
    file: 'raft/outbox.ts',
    find: "    case 'append-reply':\n      return false;",
    replace: "    case 'append-reply':\n      return true;",
  },
  {
    name: 'a heartbeat reply is sent before its term is durable',
    file: 'raft/outbox.ts',
    find: '      return termIsDurable;',
    replace: '      return true;',
  },
  {
    name: 'acknowledgements of truncated entries are still sent',
    file: 'raft/outbox.ts',
    find: 'message.matchIndex < index,',
    replace: 'message.matchIndex < index || true,',
  },
  {
    name: 'messages do not wait for the pending batch that they depend on',
    file: 'raft/take-ready.ts',
    find: 'if (!withBatch && !state.persistence.isIdle) return [];',
    replace: '',
  },
  {
    name: 'entries are applied before they are locally durable',
    file: 'raft/take-ready.ts',
    find: 'minIndex(durableIndex, state.commitIndex));',
    replace: 'maxIndex(minIndex(durableIndex, state.commitIndex), state.commitIndex));',
  },
  {
    name: 'the leader counts its own entries before they are on disk',
    file: 'raft/commit.ts',
    find: 'node === state.self ? state.persistence.durableIndex',
    replace: 'node === state.self ? state.log.lastIndex',
  },
  {
    name: 'an entry of an older term is committed by counting',
    file: 'raft/commit.ts',
    find: "quorumIndex < role.barrierIndex) return;\n  invariant(quorumIndex <= state.log.lastIndex, 'the quorum index is within the log');\n  const index = logIndex(quorumIndex);\n  invariant(\n    state.log.matches(index, state.term),\n    'entries from the barrier on have the current term',\n  );\n  reduceUncommittedBytes(state, role, index);",
    replace:
      'false) return;\n  const index = logIndex(quorumIndex);\n  if (index >= role.barrierIndex) reduceUncommittedBytes(state, role, index);',
  },
  {
    name: 'a candidate wins before its own vote is durable',
    file: 'raft/election.ts',
    find: '  if (state.persistence.durable.term !== state.term) return;\n',
    replace: '',
  },
  {
    name: 'a candidate never counts its own vote',
    file: 'raft/election.ts',
    find: '  state.role.votes.set(state.self, true);\n',
    replace: '',
  },
  {
    name: 'a node votes again in a term in which it voted',
    file: 'raft/handlers/vote-request.ts',
    find: 'return state.votedFor === undefined && leaderOf(state) === undefined;',
    replace: 'return leaderOf(state) !== message.from;',
  },
  {
    name: 'a vote is given to a log that is behind',
    file: 'raft/handlers/vote-request.ts',
    find: 'return message.lastIndex >= lastIndex;',
    replace: 'return message.lastIndex >= 0;',
  },
  {
    name: 'a longer log of an older term is preferred in a vote',
    file: 'raft/handlers/vote-request.ts',
    find: 'if (message.lastTerm !== lastTerm) return message.lastTerm > lastTerm;',
    replace: '',
  },
  {
    name: 'a PreVote is treated as a real vote',
    file: 'raft/handlers/vote-request.ts',
    find: 'if (granted && !message.preVote) {',
    replace: 'if (granted) {',
  },
  {
    name: 'elections are held without a PreVote',
    file: 'raft/election.ts',
    find: '  becomePreCandidate(state);\n  requestVotes(state, { preVote: true, transfer: false });\n  tallyVotes(state);',
    replace: '  startElection(state, false);',
  },
  {
    name: 'followers of a live leader vote',
    file: 'raft/step.ts',
    find: '&& isBound(state)) return;',
    replace: '&& isBound(state) && state.term < 0) return;',
  },
  {
    name: 'followers of a live leader do not vote in a transfer',
    file: 'raft/step.ts',
    find: "message.kind === 'vote-request' && !message.transfer && isBound",
    replace: "message.kind === 'vote-request' && isBound",
  },
  {
    name: 'a leader without a quorum does not step down',
    file: 'raft/election.ts',
    find: 'if (!checkQuorum(state, role)) {',
    replace: 'if (!checkQuorum(state, role) && state.term < 0) {',
  },
  {
    name: 'a learner campaigns',
    file: 'raft/election.ts',
    find: '.some(({ membership }) => isVoter(membership, state.self));',
    replace:
      '.some(({ membership }) => isVoter(membership, state.self) || membership.learners.includes(state.self));',
  },
  {
    name: 'a voter that an uncommitted configuration removes does not campaign',
    file: 'raft/election.ts',
    find: 'state.history.since(state.commitIndex).some(',
    replace: 'state.history.since(state.log.lastIndex).some(',
  },
  {
    name: 'a stale leader is not sent the current term',
    file: 'raft/step.ts',
    find: "  if (message.kind === 'append') rejectAppend(state, message);\n  if (message.kind === 'heartbeat')\n    send(state, { kind: 'heartbeat-reply', ...envelope, readContext: 0 });",
    replace: '',
  },
  {
    name: 'learners are counted like voters',
    file: 'raft/quorum.ts',
    find: '    majorityValue(membership.voters, valueOfNode),\n    majorityValue(membership.votersOutgoing, valueOfNode),\n  );',
    replace:
      "    majorityValue([...membership.voters, ...('learners' in membership ? (membership.learners as NodeId[]) : [])], valueOfNode),\n    majorityValue(membership.votersOutgoing, valueOfNode),\n  );",
  },
  {
    name: 'a joint configuration commits with one of its majorities',
    file: 'raft/quorum.ts',
    find: '    majorityValue(membership.votersOutgoing, valueOfNode),\n  );',
    replace: '    Number.POSITIVE_INFINITY,\n  );',
  },
  {
    name: 'a joint configuration elects with one of its majorities',
    file: 'raft/quorum.ts',
    find: "  if (incoming === outgoing) return incoming;\n  return incoming === 'lost' || outgoing === 'lost' ? 'lost' : 'pending';",
    replace: '  return incoming === outgoing ? outgoing : incoming;',
  },
  {
    name: 'half of the voters are a majority',
    file: 'raft/quorum.ts',
    find: 'Math.floor(size / 2) + 1;',
    replace: 'Math.ceil(size / 2);',
  },
  {
    name: 'two voters change without a joint configuration',
    file: 'raft/configuration.ts',
    find: 'if (countVoterChanges(membership.voters, draft.voters) > 1)',
    replace: 'if (countVoterChanges(membership.voters, draft.voters) > 9)',
  },
  {
    name: 'a configuration is proposed while another is uncommitted',
    file: 'raft/propose.ts',
    find: "if (index > state.commitIndex) return refuse({ kind: 'configuration-in-progress' });",
    replace: 'if (index < 0) return refuse({ kind: "configuration-in-progress" });',
  },
  {
    name: 'a configuration is proposed before a commit in the current term',
    file: 'raft/propose.ts',
    find: 'if (state.commitIndex < role.barrierIndex) {',
    replace: 'if (state.commitIndex < 0) {',
  },
  {
    name: 'a truncated configuration stays in effect',
    file: 'raft/handlers/append.ts',
    find: '    state.history.truncateFrom(first.index);\n',
    replace: '',
  },
  {
    name: 'a joint configuration is not left',
    file: 'raft/commit.ts',
    find: 'if (membership.autoLeave) autoLeaveJoint(state, role);',
    replace: '',
  },
  {
    name: 'a joint configuration is left before it is committed',
    file: 'raft/commit.ts',
    find: 'if (index > state.commitIndex) return;\n  if (isJoint(membership)) {',
    replace: 'if (isJoint(membership)) {',
  },
];
