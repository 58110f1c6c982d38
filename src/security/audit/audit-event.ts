// The events of the audit log, and the aggregation that bounds their rate. An event never contains
// a password, the secret of a token, or a value of a statement.
import type { Message } from '#base/json/message-shape.ts';
import type { auditEventSchema } from './event-schema.ts';

export type AuditEvent = Message<typeof auditEventSchema>;

/** Whether a client without any permission can cause this event. */
export const needsNoPermission = ({ event, by }: AuditEvent): boolean =>
  event === 'denied' || by === 'nothing';

/** Whether an event belongs in the log of reads: a read, or the count of those dropped. */
export const isAboutReads = ({ event, action }: AuditEvent): boolean =>
  event === 'read' || (event === 'lost' && action === 'read');

/** Cuts a text to `charactersMax`, of which the last is then `…`. */
export const shortened = (text: string, charactersMax: number): string =>
  text.length <= charactersMax ? text : `${text.slice(0, charactersMax - 1)}…`;

const windowMs = 10_000;
const keysMaxDefault = 10_000;
/** Distinct denials per group and window. The rest share one line. */
const keysPerGroupMax = 20;
const actionCharactersMax = 200;

interface Aggregate {
  readonly event: AuditEvent;
  readonly group: string | undefined;
  readonly sinceMs: number;
  count: number;
}

/** Each group has its own budget, so an anonymous flood cannot hide what a real user tried. */
const groupOf = (event: AuditEvent): string | undefined => {
  if (!needsNoPermission(event)) return undefined;
  if (event.by !== undefined) return `${event.event} by ${event.user}`;
  return event.user === undefined ? 'no user' : 'claimed user';
};

/** Writes the first of several similar events at once, and their count ten seconds later. */
export class EventAggregator {
  readonly #nowMs: () => number;
  readonly #write: (event: AuditEvent) => void;
  readonly #keysMax: number;
  readonly #aggregates = new Map<string, Aggregate>();
  readonly #groupSizes = new Map<string, number>();

  /** @param nowMs a monotonic clock */
  constructor(nowMs: () => number, write: (event: AuditEvent) => void, keysMax = keysMaxDefault) {
    this.#nowMs = nowMs;
    this.#write = write;
    this.#keysMax = keysMax;
  }

  /** Events with the same key are similar. */
  add(key: string, event: AuditEvent): void {
    const group = groupOf(event);
    const isFull = group !== undefined && (this.#groupSizes.get(group) ?? 0) >= keysPerGroupMax;
    if (isFull && !this.#aggregates.has(key)) {
      this.#count(
        group,
        { ...event, detail: 'repeats include other addresses and actions' },
        undefined,
      );
    } else this.#count(key, event, group);
  }

  /** Writes the counts whose window has ended. Call it about once a second. */
  flush(all = false): void {
    const nowMs = this.#nowMs();
    for (const [key, aggregate] of this.#aggregates) {
      if (!all && nowMs - aggregate.sinceMs < windowMs) return;
      this.#flushOne(key, aggregate);
    }
  }

  #count(key: string, original: AuditEvent, group: string | undefined): void {
    const aggregate = this.#aggregates.get(key);
    if (aggregate !== undefined) {
      aggregate.count += 1;
      return;
    }
    const action = original.action && shortened(original.action, actionCharactersMax);
    const event = action === undefined ? original : { ...original, action };
    this.#aggregates.set(key, { event, group, sinceMs: this.#nowMs(), count: 0 });
    this.#adjustGroupSize(group, 1);
    this.#write(event);
    const [oldest] = this.#aggregates;
    if (oldest !== undefined && this.#aggregates.size > this.#keysMax) this.#flushOne(...oldest);
  }

  #flushOne(key: string, { event, group, count }: Aggregate): void {
    this.#aggregates.delete(key);
    this.#adjustGroupSize(group, -1);
    if (count === 0) return;
    const { requestId: _first, ...common } = event;
    this.#write({ ...common, repeated: count });
  }

  #adjustGroupSize(group: string | undefined, delta: number): void {
    if (group !== undefined)
      this.#groupSizes.set(group, (this.#groupSizes.get(group) ?? 0) + delta);
  }
}
