// Checks the JSON text in which a reader sends authorizations; see authorization-json.ts.
import { shapeOf } from '#base/json/message-shape.ts';
import { replySchema } from '#protocol/authorization-schema.ts';
import { hasFewValues, replacesLittle } from './authorization-json.ts';

const replyShape = shapeOf(replySchema);

const parse = (json: string): unknown => {
  try {
    return hasFewValues(json) ? JSON.parse(json) : undefined;
  } catch {
    return undefined;
  }
};

/** Whether `decodeAuthorizations` gives one well-formed result for each text of the request. */
export const fitsAuthorizations = (reply: string, textCount: number): boolean => {
  const parts = parse(reply);
  if (!Array.isArray(parts)) return false;
  const [rest, indexes, distinct] = parts;
  if (!Array.isArray(indexes) || !Array.isArray(distinct)) return false;
  const hasResultForEachText =
    indexes.length === textCount &&
    indexes.every((index) => Number.isInteger(index) && index >= 0 && index < distinct.length);
  if (!hasResultForEachText || typeof rest !== 'object') return false;
  const withDistinctResults = Object.assign(rest ?? {}, { authorizations: distinct });
  if (replyShape.faultOf(withDistinctResults) !== undefined) return false;
  return replacesLittle(indexes.map((index) => distinct[index]));
};
