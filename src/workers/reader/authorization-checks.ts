// Checks the JSON text in which a reader sends authorizations; see authorization-json.ts.
import { shapeOf } from '#json/message-shape.ts';
import { messageValuesMax, resultFrameBytesMax } from '#limits.ts';
import { replySchema } from '#protocol/authorization-schema.ts';

const replyShape = shapeOf(replySchema);

/**
 * Whether the text has at most about `messageValuesMax` values. They are counted before parsing:
 * `[{},{},...]` takes many times its length in memory, so a hijacked reader could use it to exhaust
 * the API server's heap.
 */
const hasFewValues = (json: string): boolean => {
  if (json.length <= messageValuesMax) return true;
  let values = 0;
  let isInString = false;
  for (let offset = 0; offset < json.length && values <= messageValuesMax; offset += 1) {
    const character = json[offset];
    if (character === '\\') offset += 1;
    else if (character === '"') isInString = !isInString;
    else if (!isInString && (character === ',' || character === '[' || character === '{'))
      values += 1;
  }
  return values <= messageValuesMax;
};

const parse = (json: string): unknown => {
  try {
    return hasFewValues(json) ? JSON.parse(json) : undefined;
  } catch {
    return undefined;
  }
};

/**
 * The total length of the SQL that would run `instead` of the request's texts. Many texts can refer
 * to one result, so a small reply could otherwise expand to a huge command.
 */
const replacedCharacters = (
  indexes: readonly number[],
  distinct: readonly { readonly instead?: string }[],
): number => indexes.reduce((sum, index) => sum + (distinct[index]?.instead?.length ?? 0), 0);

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
  return replacedCharacters(indexes, distinct) <= resultFrameBytesMax;
};
