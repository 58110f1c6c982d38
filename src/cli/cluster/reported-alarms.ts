// The alarms in a node's status, with their advice. The admin socket sends each as `NAME: MESSAGE`.

import { adviceFor, worstFirst } from '#base/telemetry/alarm-table.ts';
import type { AdminMember } from '#protocol/admin-rpc.ts';

export interface ReportedAlarm {
  readonly node: string;
  readonly name: string;
  /** Its name and its message. Another machine may have written that. */
  readonly text: string;
  /** How urgent it is, and what to do. */
  readonly advice: string;
}

const urgencies = { page: 'Act now', ticket: 'Can wait' } as const;

/** The alarms of these members, the worst first. */
export const reportedAlarms = (
  members: readonly Pick<AdminMember, 'name' | 'alarms'>[],
): readonly ReportedAlarm[] =>
  worstFirst(
    members.flatMap(({ name: node, alarms = [] }) =>
      alarms.map((text) => {
        const [name = ''] = text.split(':', 1);
        const { severity, action } = adviceFor(name);
        return { node, name, text, advice: `${urgencies[severity]}: ${action}` };
      }),
    ),
  );
