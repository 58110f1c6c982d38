// What a reader may send to its parent.

import * as Type from 'typebox';
import type { ChildChecks } from '#ipc/child-channel.ts';
import { amount, bytes, fields, flag, ignored, shapeOf, text } from '#json/message-shape.ts';
import { count, hexDigits } from '#json/shapes.ts';
import { changesPageSchema } from '#protocol/changes.ts';
import { costsSchema } from '#protocol/outcome-schema.ts';
import { fitsAuthorizations } from './authorization-checks.ts';
import type { ReaderEvents, ReaderRows, ReaderService, SnapshotEnded } from './reader-main.ts';

const ended = Type.Literal('ended');
const digest = hexDigits(64);

const rows = fields({
  json: bytes,
  hasMore: flag,
  appliedIndex: count(),
  schemaIndex: count(),
  microseconds: amount,
  costs: costsSchema,
  snapshot: Type.Optional(Type.String({ maxLength: 64 })),
  intact: flag,
});

const contentHash = fields({
  digest,
  schemaDigest: digest,
  rows: count(),
  tables: Type.Array(fields({ name: text, rows: count(), digest })),
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  outcomeChain: digest,
});

/** A job stays in its snapshot. A new transaction and an unfinished read must have one. */
const fitsSnapshot = (
  reply: ReaderRows | SnapshotEnded,
  request: { readonly snapshot?: string | undefined; readonly beginsTransaction?: boolean },
): boolean => {
  if (reply === 'ended') return true;
  const { snapshot, hasMore } = reply;
  if (snapshot === undefined) return !hasMore && request.beginsTransaction !== true;
  return snapshot === (request.snapshot ?? snapshot);
};

export const readerChecks: ChildChecks<ReaderService, ReaderEvents> = {
  replies: {
    open: ignored,
    authorize: shapeOf(text),
    read: shapeOf(Type.Union([rows, ended])),
    readMore: shapeOf(Type.Union([rows, ended])),
    release: ignored,
    changes: shapeOf(Type.Union([changesPageSchema, Type.Null()])),
    hashContent: shapeOf(contentHash),
  },
  fits: {
    authorize: (reply, { json }) => reply === 'ended' || fitsAuthorizations(reply, json),
    read: fitsSnapshot,
    readMore: fitsSnapshot,
  },
  calls: { failed: shapeOf(text), snapshotOpen: shapeOf(count()) },
};
