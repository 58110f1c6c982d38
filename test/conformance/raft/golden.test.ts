// Checks quorum arithmetic and configuration changes against golden data.
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import {
  applySimpleChange,
  type ChangeResult,
  emptyMembership,
  enterJoint,
  leaveJoint,
  membersOf,
} from '#raft/configuration.ts';
import { type Progress, reconcileProgress } from '#raft/follower-progress.ts';
import type { Membership, MembershipChange } from '#raft/membership.ts';
import { majorityValue, majorityVote, quorumValue, quorumVote } from '#raft/quorum.ts';
import { logIndex, type NodeId, nodeId } from '#raft/types.ts';
import { type GoldenCase, goldenCases } from './golden-file.ts';

const filesIn = (directory: string): readonly string[] => {
  const files = readdirSync(new URL(`${directory}/`, import.meta.url)).filter((name) =>
    name.endsWith('.txt'),
  );
  assert.ok(files.length > 0, 'the golden data exists');
  return files;
};

// Quorums.

const votersFrom = (golden: GoldenCase, name: string): readonly NodeId[] =>
  (golden.parameters.get(name) ?? []).filter((id) => id !== '' && id !== 'zero').map(nodeId);

/** The values of the case, given to the voters in order of first mention. */
const valuesFrom = (golden: GoldenCase, name: string): ReadonlyMap<NodeId, string> => {
  const voters = new Set([...votersFrom(golden, 'cfg'), ...votersFrom(golden, 'cfgj')]);
  const values = golden.parameters.get(name) ?? [];
  return new Map([...voters].map((voter, position) => [voter, values[position] ?? '_']));
};

const committedIn = (golden: GoldenCase): string => {
  const values = valuesFrom(golden, 'idx');
  const reachedBy = (node: NodeId): number => Number(values.get(node)?.replace('_', '0') ?? 0);
  const voters = votersFrom(golden, 'cfg');
  const votersOutgoing = votersFrom(golden, 'cfgj');
  const joint = quorumValue({ voters, votersOutgoing }, reachedBy);
  assert.equal(quorumValue({ voters: votersOutgoing, votersOutgoing: voters }, reachedBy), joint);
  if (!golden.parameters.has('cfgj')) assert.equal(majorityValue(voters, reachedBy), joint);
  return joint === Number.POSITIVE_INFINITY ? '∞' : String(joint);
};

const voteIn = (golden: GoldenCase): string => {
  const values = valuesFrom(golden, 'votes');
  const voteOf = (node: NodeId): boolean | undefined => {
    const vote = values.get(node);
    return vote === 'y' ? true : vote === 'n' ? false : undefined;
  };
  const voters = votersFrom(golden, 'cfg');
  const votersOutgoing = votersFrom(golden, 'cfgj');
  const joint = quorumVote({ voters, votersOutgoing }, voteOf);
  assert.equal(quorumVote({ voters: votersOutgoing, votersOutgoing: voters }, voteOf), joint);
  if (!golden.parameters.has('cfgj')) assert.equal(majorityVote(voters, voteOf), joint);
  return { won: 'VoteWon', lost: 'VoteLost', pending: 'VotePending' }[joint];
};

for (const file of filesIn('quorum')) {
  test(`quorum arithmetic matches the golden data of ${file}`, () => {
    const cases = goldenCases(new URL(`quorum/${file}`, import.meta.url));
    assert.ok(cases.length > 0);
    for (const golden of cases) {
      const result = golden.directive === 'vote' ? voteIn(golden) : committedIn(golden);
      const expected = golden.expected.at(-1)?.replace('<empty majority quorum>', '');
      assert.equal(result, expected, `${file}:${golden.line}`);
    }
  });
}

// Configurations.

const kinds = { v: 'add-voter', l: 'add-learner', r: 'remove', u: 'update' } as const;

const changesFrom = (golden: GoldenCase): readonly MembershipChange[] =>
  golden.input
    .flatMap((line) => line.split(' '))
    .filter((text) => text !== '')
    .map((text) => {
      const kind = kinds[text[0] as keyof typeof kinds];
      assert.ok(kind, `a change begins with one of ${Object.keys(kinds).join(' ')}`);
      return { kind, id: text.slice(1) };
    })
    // In the golden data, id 0 means no node. Stockade has no equivalent change.
    .filter(({ id }) => id !== '0')
    .map(({ kind, id }) => ({ kind, node: nodeId(id) }));

const errorMessages = {
  'already-joint': 'config is already joint',
  'not-joint': "can't leave a non-joint config",
  'no-voters-before': "can't make a zero-voter config joint",
  'no-voters-left': 'removed all voters',
  'needs-joint': 'more than one voter changed without entering joint config',
} as const;

const errorMessageOf = (
  golden: GoldenCase,
  { fault }: ChangeResult & { kind: 'refused' },
): string =>
  golden.directive === 'simple' && fault === 'already-joint'
    ? "can't apply simple config change in joint config"
    : errorMessages[fault];

const applyChange = (golden: GoldenCase, membership: Membership): ChangeResult => {
  const changes = changesFrom(golden);
  switch (golden.directive) {
    case 'simple':
      return applySimpleChange(membership, changes);
    case 'enter-joint':
      return enterJoint(membership, changes, golden.parameters.get('autoleave')?.[0] === 'true');
    default:
      assert.equal(golden.directive, 'leave-joint');
      return leaveJoint(membership);
  }
};

const sortNumerically = (nodes: readonly NodeId[]): readonly NodeId[] =>
  [...nodes].sort((a, b) => Number(a) - Number(b));

const render = (membership: Membership, progress: Map<NodeId, Progress>): readonly string[] => {
  const list = (nodes: readonly NodeId[]): string => `(${sortNumerically(nodes).join(' ')})`;
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = membership;
  const head = [
    `voters=${list(voters)}${votersOutgoing.length > 0 ? `&&${list(votersOutgoing)}` : ''}`,
    ...(learners.length > 0 ? [`learners=${list(learners)}`] : []),
    ...(learnersNext.length > 0 ? [`learners_next=${list(learnersNext)}`] : []),
    ...(autoLeave ? ['autoleave'] : []),
  ].join(' ');
  const followers = sortNumerically([...progress.keys()]).map((node) => {
    const { match, next } = progress.get(node) ?? { match: -1, next: -1 };
    const learner = learners.includes(node) ? ' learner' : '';
    return `${node}: StateProbe match=${match} next=${next}${learner}`;
  });
  return [head, ...followers];
};

for (const file of filesIn('confchange')) {
  test(`configuration changes match the golden data of ${file}`, () => {
    let membership = emptyMembership;
    const progress = new Map<NodeId, Progress>();
    const cases = goldenCases(new URL(`confchange/${file}`, import.meta.url));
    assert.ok(cases.length > 0);
    for (const [position, golden] of cases.entries()) {
      const change = applyChange(golden, membership);
      if (change.kind === 'changed') {
        membership = change.membership;
        // The golden data adds one log entry per directive, and a new node's next index is the last
        // index.
        reconcileProgress(progress, membersOf(membership), logIndex(Math.max(position, 1)), true);
      }
      const result =
        change.kind === 'changed' ? render(membership, progress) : [errorMessageOf(golden, change)];
      assert.deepEqual(result, golden.expected, `${file}:${golden.line}`);
    }
  });
}
