// What the load process may send to the API server.
import * as Type from 'typebox';
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { fitsRange } from '#base/ipc/job.ts';
import { bytes, fields, flag, ignored, kinds, shapeOf, text } from '#base/json/message-shape.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import { commandStatementsMax } from '#base/limits.ts';
import type { LoadService } from './load-main.ts';

export const loadChecks: ChildChecks<LoadService> = {
  replies: {
    start: ignored,
    write: ignored,
    plan: shapeOf(
      kinds([
        fields({ kind: Type.Literal('request'), text }),
        fields({
          kind: Type.Literal('write'),
          parts: Type.Array(bytes, { maxItems: commandStatementsMax }),
          lines: Type.Array(count(), { maxItems: commandStatementsMax }),
          lastChange: count(),
          bytes: count(),
        }),
        fields({ kind: Type.Enum(['replace', 'extend']), bytes: count() }),
      ]),
    ),
    build: shapeOf(
      fields({
        bytes: count(),
        digest: hexDigits(64),
        baseIndex: count(),
        result: text,
        otherForeignKeys: Type.Optional(flag),
        objections: Type.Immutable(Type.Array(text)),
        rebuiltTables: Type.Immutable(Type.Array(text)),
      }),
    ),
    read: shapeOf(bytes),
  },
  fits: { read: fitsRange },
  calls: {},
};
