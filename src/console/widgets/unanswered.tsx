// Names the members that a view of the whole cluster leaves out.
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import { Notice } from './basics.tsx';

export const Unanswered = ({ unanswered, read_replica: isReplica }: ClusterOverview) =>
  unanswered.length === 0 ? null : (
    <Notice tone="warn">
      The alarms, backups and requests of {unanswered.join(', ')} are not shown.{' '}
      {isReplica
        ? 'A read replica is not told them: open the console of a voter.'
        : 'These members did not respond.'}
    </Notice>
  );
