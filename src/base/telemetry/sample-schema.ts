// The metrics that a child process reports.
import * as Type from 'typebox';
import { dictionary, fields } from '#base/json/message-shape.ts';

/** Names are written to `/metrics` as they are, so they must not be able to begin another line. */
const name = Type.String({ pattern: '^[a-zA-Z_][a-zA-Z0-9_]{0,127}$' });

export const samplesSchema = Type.Array(
  fields({
    name,
    labels: Type.Unsafe<Record<string, string>>({
      ...dictionary(Type.String({ maxLength: 256 })),
      propertyNames: name,
      maxProperties: 8,
    }),
    value: Type.Number(),
  }),
  // An API server has a few thousand at most, as all of its labels come from fixed sets.
  { maxItems: 10_000 },
);
