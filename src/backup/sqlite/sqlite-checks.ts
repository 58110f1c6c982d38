// What a SQLite job may send to its parent, which has the store's credentials.
import * as Type from 'typebox';
import { undoReportSchema } from '#backup/undo/report.ts';
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { fields, flag, ignored, maybe, shapeOf, text } from '#base/json/message-shape.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import type { SqliteService } from './sqlite-service.ts';

const digest = hexDigits(64);
/** It is written to manifests and shown in terminals. */
const word = Type.String({ pattern: '^[\\x21-\\x7e]{0,128}$' });
/** Within the range of a Date. */
const dateMs = count({ maximum: 8.64e15 });
const names = Type.Immutable(Type.Array(text));
const settings = maybe(fields({ foreignKeys: flag, areKeysUnasked: flag, replicaWrites: flag }));

const state = { engine: word, load: word, index: count(), term: count(), clusterTimeMs: count() };

export const sqliteChecks: ChildChecks<SqliteService> = {
  replies: {
    inspect: shapeOf(fields(state)),
    copy: shapeOf(
      fields({ ...state, content: digest, rows: count(), sha256: digest, openedMs: dateMs }),
    ),
    verify: shapeOf(fields({ digest, rows: count() })),
    check: ignored,
    startReplay: ignored,
    apply: ignored,
    finishReplay: shapeOf(
      fields({
        index: count(),
        timeMs: dateMs,
        settings,
        otherEngines: Type.Array(word),
      }),
    ),
    vacuum: ignored,
    writeUndo: shapeOf(undoReportSchema),
    convert: shapeOf(fields({ rebuiltTables: names, settings })),
    makeFirstSnapshot: shapeOf(Type.Array(text)),
    tryLoad: shapeOf(names),
  },
  calls: {},
};
