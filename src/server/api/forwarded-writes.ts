// Checks the requests that other nodes forward. Such a node vouches for its user. The leader
// records that in its audit log for every request that can write, and refuses read replicas if
// `cluster.replicaWrites` is off.

import type { NodeName } from '#base/identity/names.ts';
import type { Members } from '#cluster/membership/members.ts';
import { errorResponse, renderErrorBody } from '#http/error-response.ts';
import { encodeForwardReply, type ForwardHeader, isReadOnly } from '#protocol/forward.ts';
import type { CallResponse } from '#replication/transport/transport.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import type { AuditLog } from '#security/audit/audit-log.ts';
import { credentialIdOf } from '#security/auth/principal.ts';

/** Users and tokens recorded by name, per node and interval. A hostile node can invent any. */
const usersMax = 16;
const textLengthMax = 64;

const printable = (text: string): string => text.slice(0, textLengthMax).replace(/\p{C}/gu, '?');

const replicaWriteRefusal = errorResponse(
  'permission_denied',
  'Read replicas may forward only reads, because cluster.replicaWrites is off. Send this request to a voter.',
  'no',
);

const leavingRefusal = errorResponse(
  'not_ready',
  'This node is being removed from the cluster. Send this request to another.',
  'no',
);

type Sender = Pick<AuditEvent, 'user' | 'token'>;

const keyOf = ({ user, token }: Sender): string => `${user} ${token}`;

interface Tally {
  readonly event: AuditEvent;
  repeated: number;
}

export class ForwardedWrites {
  readonly #members: Members;
  readonly #audit: Pick<AuditLog, 'record'>;
  readonly #replicaWrites: () => boolean;
  /** By node, then by user and token, since the last flush. */
  readonly #tallies = new Map<NodeName, Map<string, Tally>>();

  constructor(members: Members, audit: Pick<AuditLog, 'record'>, replicaWrites: () => boolean) {
    this.#members = members;
    this.#audit = audit;
    this.#replicaWrites = replicaWrites;
  }

  /** Returns the response that refuses a request, or undefined to serve it. */
  check(from: NodeName, header: ForwardHeader): CallResponse | undefined {
    const { kind } = header;
    if (isReadOnly(header) || kind === 'describe') return undefined;
    const isAllowed = this.#replicaWrites() || this.#members.otherVoters.includes(from);
    const refusal = this.#members.record(from) === undefined ? leavingRefusal : replicaWriteRefusal;
    const requestId = printable(header.requestId);
    const event: AuditEvent = {
      event: 'forwarded',
      by: `node ${from}`,
      ...(isAllowed ? {} : { code: refusal.code }),
    };
    const details = { action: kind, requestId, address: printable(header.clientAddress) };
    const token = printable(credentialIdOf(header));
    const sender = { user: printable(header.user), ...(token !== '' && { token }) };
    this.#record(from, sender, event, details);
    if (isAllowed) return undefined;
    return encodeForwardReply({
      status: refusal.status,
      json: renderErrorBody(refusal, requestId),
      error: '',
      raftIndex: 0,
      servedBy: '',
      microseconds: 0,
      warning: '',
      resultId: '',
      condition: '',
      reason: '',
    });
  }

  /** Writes the counts of repeated requests. Call it once a minute and at shutdown. */
  flush(): void {
    const events = [...this.#tallies.values()]
      .flatMap((users) => [...users.values()])
      .filter(({ repeated }) => repeated > 0)
      .map(({ event, repeated }) => ({ ...event, repeated }));
    this.#tallies.clear();
    if (events.length > 0) this.#audit.record(events);
  }

  #record(from: NodeName, sender: Sender, event: AuditEvent, details: Partial<AuditEvent>): void {
    const users = this.#tallies.get(from) ?? new Map<string, Tally>();
    this.#tallies.set(from, users);
    const named =
      users.has(keyOf(sender)) || users.size < usersMax ? sender : { user: '(other users)' };
    const tally = users.get(keyOf(named));
    if (tally === undefined) {
      users.set(keyOf(named), { event: { ...event, ...named }, repeated: 0 });
      this.#audit.record([{ ...event, ...named, ...details }]);
    } else tally.repeated += 1;
  }
}
