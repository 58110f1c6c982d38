// Writes an audit record before and after each admin socket command.

import type { AuditLog } from '#audit/audit-log.ts';
import { CodedError } from '#errors.ts';
import type { AdminReply } from '#ipc/admin-rpc.ts';
import { adminFailure } from './admin-socket.ts';

/** Runs a command and replies with its result or error. */
export type AuditedRunner = <Value>(
  action: string,
  reply: (value: AdminReply<Value>) => void,
  work: () => Promise<Value>,
) => void;

/** @param refuseOnFailure reject commands that cannot be audited (`audit.onFailure: refuse`) */
export const createAuditedRunner =
  (audit: AuditLog, refuseOnFailure: boolean): AuditedRunner =>
  (action, reply, work) => {
    const fields = { by: 'socket', action };
    audit.record([{ event: 'administration', ...fields }], (durable) => {
      if (!durable && refuseOnFailure) {
        reply(adminFailure(auditFailed));
        return;
      }
      work().then(
        (value) => {
          audit.record([{ event: 'administered', ...fields }]);
          reply({ kind: 'done', value });
        },
        (error: unknown) => {
          const failure = adminFailure(error);
          audit.record([{ event: 'administered', ...fields, code: failure.code }]);
          reply(failure);
        },
      );
    });
  };

const auditFailed = new CodedError('audit_failed', 'the audit log cannot be written', {
  hint: 'Free space on its disk, or set audit.onFailure to alarm to allow unaudited commands.',
});
