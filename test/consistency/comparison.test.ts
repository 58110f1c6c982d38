// Deciding by majority which replicas have diverged.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { HashedPart } from '#consistency/calls.ts';
import { type ComparisonResult, compareReplicas } from '#consistency/comparison.ts';
import { reportOf } from '#consistency/content-check.ts';

/** Nodes by their content, `?` if unknown. Upper case are voters, lower case learners; A leads. */
const compare = (holds: Readonly<Record<string, string>>): ComparisonResult => {
  const names = Object.keys(holds);
  return compareReplicas({
    self: 'A',
    voters: names.filter((name) => name === name.toUpperCase()),
    others: names.filter((name) => name !== 'A'),
    relation: (left, right) => {
      if (holds[left] === '?' || holds[right] === '?') return 'unknown';
      return holds[left] === holds[right] ? 'same' : 'different';
    },
  });
};

const cases: readonly (readonly [string, Readonly<Record<string, string>>, ComparisonResult])[] = [
  ['all agree', { A: 'x', B: 'x', C: 'x' }, { kind: 'agree' }],
  ['all followers are unknown', { A: 'x', B: '?', C: '?' }, { kind: 'agree' }],
  ['one of three differs', { A: 'x', B: 'x', C: 'y' }, { kind: 'followers-differ', nodes: ['C'] }],
  [
    'a learner differs from a leader that is alone',
    { A: 'x', l: 'y' },
    { kind: 'followers-differ', nodes: ['l'] },
  ],
  [
    'two of five differ, each in its own way, and one is not known',
    { A: 'x', B: 'x', C: 'y', D: 'z', E: 'x' },
    { kind: 'followers-differ', nodes: ['C', 'D'] },
  ],
  [
    'the leader differs from all others',
    { A: 'x', B: 'y', C: 'y' },
    { kind: 'leader-differs', nodes: ['B', 'C'] },
  ],
  [
    'the leader and one more differ from three',
    { A: 'x', B: 'x', C: 'y', D: 'y', E: 'y' },
    { kind: 'leader-differs', nodes: ['C', 'D', 'E'] },
  ],
  [
    'learners that agree do not outvote a leader',
    { A: 'x', B: '?', C: '?', l: 'y', m: 'y' },
    { kind: 'no-majority', nodes: ['l', 'm'] },
  ],
  [
    'all three differ from each other',
    { A: 'x', B: 'y', C: 'z' },
    { kind: 'no-majority', nodes: ['B', 'C'] },
  ],
  ['two voters differ', { A: 'x', B: 'y' }, { kind: 'no-majority', nodes: ['B'] }],
  [
    'one of three differs and the third is not known',
    { A: 'x', B: 'y', C: '?' },
    { kind: 'no-majority', nodes: ['B'] },
  ],
];

for (const [name, holds, expected] of cases) {
  test(`when ${name} the result is ${expected.kind}`, () => {
    assert.deepEqual(compare(holds), expected);
  });
}

test('a report lists changed, missing and extra tables, and ignores hashes at other indexes', () => {
  const content = (digest: string, tables: Readonly<Record<string, string>>, index = 9) => ({
    reason: '',
    content: {
      appliedIndex: index,
      appliedTerm: 1,
      schemaIndex: 1,
      outcomeChain: '',
      digest,
      schemaDigest: 's',
      rows: 3,
      tables: Object.entries(tables).map(([name, of]) => ({ name, rows: 1, digest: of })),
    },
  });
  const parts = new Map<string, HashedPart>([
    ['n2', content('other', { same: 's', changed: 'two', more: 'm' })],
    ['n1', content('own', { same: 's', changed: 'one', missing: 'x' })],
    ['n3', content('own', {}, 8)],
    ['n4', { reason: 'it did not respond', content: undefined }],
  ]);
  const { result, nodes } = reportOf('n1', ['n1', 'n2', 'n3'], parts, 9);
  assert.deepEqual(result, { kind: 'no-majority', nodes: ['n2'] });
  assert.deepEqual(
    nodes.map(({ id, agrees, differingTables, error }) => [id, agrees, differingTables, error]),
    [
      ['n1', true, [], ''],
      ['n2', false, ['changed', 'more', 'missing'], ''],
      ['n3', undefined, [], 'it was at a different log index'],
      ['n4', undefined, [], 'it did not respond'],
    ],
  );
});

test('a damaged replica differs from readable ones, but not from other damaged ones', () => {
  const content = {
    appliedIndex: 9,
    appliedTerm: 1,
    schemaIndex: 1,
    outcomeChain: '',
    digest: 'd',
    schemaDigest: 's',
    rows: 0,
    tables: [],
  };
  const kinds = {
    s: { content, reason: '' },
    d: { content: undefined, reason: 'reading failed: malformed (SQLITE_CORRUPT)' },
    u: { content: undefined, reason: 'it did not respond' },
  };
  const resultFor = (...nodes: readonly (keyof typeof kinds)[]): string => {
    const parts = new Map(nodes.map((kind, at) => [`n${at + 1}`, kinds[kind]]));
    return reportOf('n1', [...parts.keys()], parts, 9).result.kind;
  };
  assert.equal(resultFor('s', 's', 'd'), 'followers-differ');
  assert.equal(resultFor('d', 's', 's'), 'leader-differs');
  assert.equal(resultFor('s', 'u', 'd'), 'no-majority');
  assert.equal(resultFor('d', 'd', 'd'), 'agree');
  assert.equal(resultFor('s', 's', 'u'), 'agree');
  const parts = new Map(Object.entries({ n1: kinds.d, n2: kinds.s }));
  const { result, nodes } = reportOf('n1', ['n1'], parts, 9);
  assert.equal(
    result.kind,
    'no-majority',
    'a damaged sole voter does not quarantine an intact read replica',
  );
  assert.deepEqual(
    nodes.map(({ agrees }) => agrees),
    [false, undefined],
  );
});
