// A query plan as a tree.
import { fullScansOf, type PlanRow } from '#console/sql/plan.ts';
import { Badge } from './basics.tsx';

export const PlanSteps = (props: { readonly sql: string; readonly rows: readonly PlanRow[] }) => {
  const scans = fullScansOf(props.sql, props.rows);
  const stepsBelow = (parent: unknown) => {
    const steps = props.rows.filter((row) => row[1] === parent && row[0] !== parent);
    return steps.length === 0 ? null : (
      <ul>
        {steps.map((step) => (
          <li key={step[0]}>
            <code>{String(step[3])}</code>{' '}
            {scans.includes(step) && <Badge tone="warn">full scan</Badge>}
            {stepsBelow(step[0])}
          </li>
        ))}
      </ul>
    );
  };
  return stepsBelow(0n);
};
