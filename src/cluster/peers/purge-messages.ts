// The steps of `stockade purge`, which a voter passes on to the members. See server/purge/purge.ts.
import * as Type from 'typebox';
import { count } from '#base/json/shapes.ts';

const waitMsMax = 3_600_000;

export const purgeStepSchema = Type.Object({
  kind: Type.Enum(['seal', 'rewrite', 'erase', 'backup']),
  /** The member first applies the log up to here. */
  index: count(),
  /** The limit for each thing that the member waits for. */
  waitMs: count({ maximum: waitMsMax }),
});

export const purgeResultSchema = Type.Object({
  /** The last entry that the step has sealed or added; otherwise that of the step. */
  index: count(),
  /** For the operator: where deleted data may stay by design, and until when. */
  remaining: Type.Array(Type.String(), { maxItems: 16 }),
  /** After `rewrite`: `remaining` names orphans or stale indexes, which the operator must clean. */
  hasStaleData: Type.Optional(Type.Boolean()),
});

export type PurgeStep = Type.Static<typeof purgeStepSchema>;
export type PurgeResult = Type.Static<typeof purgeResultSchema>;
