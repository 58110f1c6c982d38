// The shapes in which statement costs and statistics pass between processes and nodes.
import * as Type from 'typebox';
import { fields } from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';
import { furtherTexts, measuredTextsMax } from '#protocol/statement-cost.ts';
import { listedStatementsMax, statementCharactersMax } from './statement-statistics.ts';

/** The bounds keep every sum of such numbers finite. */
const ofRequest = Type.Number({ minimum: 0, maximum: 1e15 });
const total = Type.Number({ minimum: 0, maximum: 1e30 });

export const costsSchema = Type.Array(
  fields({
    text: count({ minimum: furtherTexts }),
    calls: ofRequest,
    errors: ofRequest,
    rows: ofRequest,
    totalMs: ofRequest,
    longestMs: ofRequest,
  }),
  { maxItems: measuredTextsMax + 1 },
);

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
