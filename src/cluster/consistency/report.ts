// Renders the response of `/consistency`.

import type { ComparedNode, ComparisonResult } from './comparison.ts';
import type { CheckedNode, ContentCheck } from './content-check.ts';

export interface ReportSources {
  readonly leader: string;
  readonly term: number;
  readonly outcomes: ComparisonResult;
  readonly compared: readonly ComparedNode[];
  readonly contentCheck: ContentCheck;
}

const resultNames = {
  agree: 'agree',
  'followers-differ': 'followers_differ',
  'leader-differs': 'leader_differs',
  'no-majority': 'no_majority',
  'index-damaged': 'index_damaged',
} as const;

const comparedNodeJson = (node: ComparedNode): Record<string, unknown> => ({
  id: node.id,
  applied_index: node.appliedIndex,
  index: node.index,
  chain: node.chain,
  agrees: node.agrees ?? null,
  quarantined: node.quarantined,
});

const checkedNodeJson = (node: CheckedNode): Record<string, unknown> => ({
  id: node.id,
  digest: node.digest,
  rows: node.rows,
  agrees: node.agrees ?? null,
  // Programs and nodes that were written for 2.0 expect this field.
  verified: true,
  differing_tables: node.differingTables,
  damaged_tables: node.damagedTables ?? null,
  error: node.error,
});

/** Returns the JSON body. */
export const formatReport = (sources: ReportSources): string => {
  const { leader, term, outcomes, compared, contentCheck } = sources;
  const content = contentCheck.report;
  return JSON.stringify({
    leader,
    term,
    outcomes: { result: resultNames[outcomes.kind], nodes: compared.map(comparedNodeJson) },
    content:
      content === undefined
        ? null
        : {
            index: content.index,
            at: new Date(content.startedMs).toISOString(),
            took_ms: content.tookMs,
            result: resultNames[content.result.kind],
            nodes: content.nodes.map(checkedNodeJson),
          },
    content_error: contentCheck.error,
    running: contentCheck.isRunning,
  });
};
