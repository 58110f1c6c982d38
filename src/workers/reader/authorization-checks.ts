// Checks the JSON text in which a reader sends authorizations; see authorization-json.ts.
import * as Type from 'typebox';
import {
  fields,
  flag,
  kinds,
  type Plain,
  type Shape,
  shapeOf,
  text,
  texts,
} from '#json/message-shape.ts';
import { count } from '#json/shapes.ts';
import { messageValuesMax, resultFrameBytesMax } from '#limits.ts';
import type {
  AuthorizationResult,
  AuthorizeReply,
  AuthorizeRequest,
} from '#protocol/authorization.ts';

const restShape: Shape<Plain<Omit<AuthorizeReply, 'authorizations'>>> = shapeOf(
  fields({ schemaIndex: count(), indexLiterals: texts }),
);

const column = fields({ name: text, decltype: Type.Union([text, Type.Null()]) });

const resultsShape: Shape<Plain<AuthorizationResult[]>> = shapeOf(
  Type.Array(
    kinds([
      fields({
        kind: Type.Literal('allowed'),
        access: Type.Enum(['read', 'write', 'schema']),
        returnsRows: flag,
        columns: Type.Optional(Type.Array(column)),
        parameters: count(),
        reads: texts,
        writes: texts,
        frees: flag,
        unordered: flag,
        vacuum: flag,
        ofRequest: flag,
        instead: Type.Optional(text),
      }),
      fields({ kind: Type.Literal('error'), message: text, instead: text }),
      fields({
        kind: Type.Literal('refused'),
        reason: text,
        hint: text,
        ofRequest: Type.Optional(flag),
      }),
    ]),
  ),
);

/** Whether parsing creates a bounded number of values. */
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

/** A result is sent once, but its replacement is used for each text that has it. */
const replacedCharacters = (
  indexes: readonly number[],
  distinct: readonly { readonly instead?: string }[],
): number => indexes.reduce((sum, index) => sum + (distinct[index]?.instead?.length ?? 0), 0);

/** Whether `decodeAuthorizations` gives one well-formed result for each text of the request. */
export const fitsAuthorizations = (reply: string, request: string): boolean => {
  const parts = parse(reply);
  if (!Array.isArray(parts)) return false;
  const [rest, indexes, distinct]: unknown[] = parts;
  if (!Array.isArray(indexes) || !Array.isArray(distinct)) return false;
  return (
    indexes.length === (JSON.parse(request) as AuthorizeRequest).texts.length &&
    indexes.every((index) => Number.isInteger(index) && index >= 0 && index < distinct.length) &&
    restShape.faultOf(rest) === undefined &&
    resultsShape.faultOf(distinct) === undefined &&
    replacedCharacters(indexes, distinct) <= resultFrameBytesMax
  );
};
