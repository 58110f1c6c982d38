// Deciding by majority which replicas have diverged.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ComparisonResult, compareReplicas } from '#cluster/consistency/comparison.ts';
import { compareHashes } from '#cluster/consistency/content-check.ts';
import type { HashResult } from '#cluster/consistency/content-hasher.ts';

/** Content by node, `?` if unknown. Upper case are voters, lower case learners. A is leader. */
const compare = (contents: Readonly<Record<string, string>>): ComparisonResult => {
  const names = Object.keys(contents);
  return compareReplicas({
    self: 'A',
    voters: names.filter((name) => name === name.toUpperCase()),
    others: names.filter((name) => name !== 'A'),
    relation: (left, right) => {
      if (contents[left] === '?' || contents[right] === '?') return 'unknown';
      return contents[left] === contents[right] ? 'same' : 'different';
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
    'two of five differ from the rest and from each other',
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

for (const [name, contents, expected] of cases) {
  test(`when ${name} the result is ${expected.kind}`, () => {
    assert.deepEqual(compare(contents), expected);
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
      tables: Object.entries(tables).map(([name, tableDigest]) => ({
        name,
        rows: 1,
        digest: tableDigest,
      })),
    },
  });
  const hashes = new Map<string, HashResult>([
    ['n2', content('other', { same: 's', changed: 'two', more: 'm' })],
    ['n1', content('own', { same: 's', changed: 'one', missing: 'x' })],
    ['n3', content('own', {}, 8)],
    ['n4', { reason: 'it did not respond' }],
  ]);
  const { result, nodes } = compareHashes('n1', ['n1', 'n2', 'n3'], hashes, 9);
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
    d: { reason: 'reading failed: malformed', isDamaged: true },
    u: { reason: 'it did not respond' },
  };
  const resultFor = (...nodes: readonly (keyof typeof kinds)[]): string => {
    const hashes = new Map(nodes.map((kind, at) => [`n${at + 1}`, kinds[kind]]));
    return compareHashes('n1', [...hashes.keys()], hashes, 9).result.kind;
  };
  assert.equal(resultFor('s', 's', 'd'), 'followers-differ');
  assert.equal(resultFor('d', 's', 's'), 'leader-differs');
  assert.equal(resultFor('s', 'u', 'd'), 'no-majority');
  assert.equal(resultFor('d', 'd', 'd'), 'agree');
  assert.equal(resultFor('s', 's', 'u'), 'agree');
  const hashes = new Map(Object.entries({ n1: kinds.d, n2: kinds.s }));
  const { result, nodes } = compareHashes('n1', ['n1'], hashes, 9);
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

test('a replica with a damaged index is repaired, and never repairs an intact one', () => {
  const position = { appliedIndex: 9, appliedTerm: 1, schemaIndex: 1, outcomeChain: '' };
  /** Each node is its digest and the letters of its damaged tables, or `?` if unchecked. */
  const resultFor = (nodes: string, voterCount = 3): string => {
    const hashes = new Map(
      nodes.split(' ').map(([digest = '', ...tables], at): [string, HashResult] => {
        const content = { ...position, digest, schemaDigest: 's', rows: 0, tables: [] };
        return [
          `n${at}`,
          { content, reason: '', ...(tables[0] !== '?' && { damagedTables: tables }) },
        ];
      }),
    );
    return compareHashes('n0', [...hashes.keys()].slice(0, voterCount), hashes, 9).result.kind;
  };
  assert.equal(resultFor('1 1 1t'), 'followers-differ');
  assert.equal(resultFor('1 1? 1t'), 'followers-differ');
  assert.equal(resultFor('1t 1 1'), 'leader-differs');
  assert.equal(resultFor('1t 1t 1'), 'index-damaged');
  assert.equal(resultFor('1 1t 1t'), 'index-damaged');
  assert.equal(resultFor('2t 2t 1'), 'no-majority');
  assert.equal(resultFor('1t'), 'index-damaged');
  assert.equal(resultFor('1t 1', 1), 'index-damaged');
  assert.equal(resultFor('1t 1t 2t'), 'followers-differ', 'SQL has left all indexes stale');
  assert.equal(resultFor('1t 1t 1tu'), 'followers-differ');
});
