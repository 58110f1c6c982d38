// The metrics that a child process reports.
import * as Type from 'typebox';
import { dictionary, fields, text } from '#json/message-shape.ts';

/** Names are written to `/metrics` as they are, so they must not be able to begin another line. */
const name = Type.String({ pattern: '^[a-zA-Z_][a-zA-Z0-9_]{0,127}$' });

export const samplesSchema = Type.Array(
  fields({
    name,
    labels: Type.Unsafe<Record<string, string>>({ ...dictionary(text), propertyNames: name }),
    value: Type.Number(),
  }),
);
