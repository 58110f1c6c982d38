// A query plan as a tree.
import type { Outcome } from '#console/api/hrana.ts';
import { Badge } from './basics.tsx';

/** The rows of a plan are: id, parent, an unused column, and a description. */
export const PlanSteps = ({
  rows,
  parent,
}: Pick<Outcome, 'rows'> & { readonly parent: unknown }) => {
  const steps = rows.filter((row) => row[1] === parent && row[0] !== parent);
  return steps.length === 0 ? null : (
    <ul>
      {steps.map(([id, , , detail]) => (
        <li key={id}>
          <code>{String(detail)}</code>{' '}
          {/^SCAN (?!CONSTANT)/.test(String(detail)) && <Badge tone="warn">full scan</Badge>}
          <PlanSteps rows={rows} parent={id} />
        </li>
      ))}
    </ul>
  );
};
