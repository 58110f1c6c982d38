// The shapes in which statement statistics pass between processes and nodes.
import * as Type from 'typebox';
import { fields } from '#base/json/message-shape.ts';
import { listedStatementsMax, statementCharactersMax } from './statement-statistics.ts';

/** The bounds keep every sum of such numbers finite. */
const total = Type.Number({ minimum: 0, maximum: 1e30 });

const totals = {
  user: Type.String(),
  text: Type.String({ maxLength: statementCharactersMax + 1 }),
  calls: total,
  errors: total,
  rows: total,
  totalMs: total,
  longestMs: total,
  writerMs: total,
};

const bounds = { maxItems: listedStatementsMax + 1 };

/** From an API server. */
export const statisticsSchema = Type.Array(fields(totals), bounds);

/** From another node. */
export const peerStatisticsSchema = Type.Immutable(Type.Array(Type.Object(totals), bounds));
