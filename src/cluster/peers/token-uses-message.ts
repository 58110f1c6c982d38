// When bearer tokens were last used, as an API server tells its node, and a member tells a voter.
import * as Type from 'typebox';
import { fields } from '#base/json/message-shape.ts';

/** As many as an API server remembers. */
export const tokenUsesMax = 10_000;

/** Milliseconds since 1970, within the range of a Date. */
const timeMs = Type.Number({ minimum: 0, maximum: 8.64e15 });

const useFields = { id: Type.String({ maxLength: 64 }), atMs: timeMs };

const reportOf = <Use extends Type.TSchema>(use: Use) => ({
  /** Earlier uses are not known. */
  sinceMs: timeMs,
  uses: Type.Array(use, { maxItems: tokenUsesMax }),
});

/** From an API server. */
export const tokenUsesSchema = fields(reportOf(fields(useFields)));

/** From a member, as JSON. */
export const peerTokenUsesSchema = Type.Object(reportOf(Type.Object(useFields)));

export type TokenUses = Type.Static<typeof tokenUsesSchema>;
