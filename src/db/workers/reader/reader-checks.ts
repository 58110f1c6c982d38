// What a reader may send to its parent. SQL could take over a reader through a bug in SQLite, so
// the parent checks the shape of each reply, and that it fits its call.

import * as Type from 'typebox';
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { ignored, shapeOf, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { contentHashSchema, type ReaderRows, rowsSchema } from '#db/reader/reply-schemas.ts';
import { changesPageSchema } from '#protocol/changes.ts';
import { fitsAuthorizations } from './authorization-checks.ts';
import type { JobCall, ReaderEvents, ReaderRead, ReaderService } from './reader-main.ts';

const declined = Type.Literal('declined');
const rows = shapeOf(Type.Union([rowsSchema, declined]));

/**
 * Whether a reply names the right snapshot. A new transaction or an unfinished result could not be
 * continued without one, and a job that ran in a snapshot must not lead its caller to another.
 */
const fitsSnapshot = (
  reply: ReaderRows | 'declined',
  call: JobCall<ReaderRead | null>,
): boolean => {
  if (reply === 'declined') return true;
  const needsSnapshot = reply.hasMore || call.request?.beginsTransaction === true;
  if (reply.snapshot === undefined) return !needsSnapshot;
  const isNewSnapshot = call.snapshot === '';
  return isNewSnapshot || call.snapshot === reply.snapshot;
};

export const readerChecks: ChildChecks<ReaderService, ReaderEvents> = {
  replies: {
    open: ignored,
    authorize: shapeOf(text),
    read: rows,
    readMore: rows,
    release: ignored,
    freeGarbage: ignored,
    changes: shapeOf(Type.Union([changesPageSchema, Type.Null(), declined])),
    hashContent: shapeOf(contentHashSchema),
    checkIndexes: shapeOf(Type.Immutable(Type.Array(text))),
  },
  fits: {
    authorize: (reply, { request }) =>
      reply === 'declined' || fitsAuthorizations(reply, request.textCount),
    read: fitsSnapshot,
    readMore: fitsSnapshot,
  },
  calls: {
    failed: shapeOf(text),
    snapshotOpen: shapeOf(count()),
    loadingSchema: ignored,
    schemaLoaded: shapeOf(count()),
  },
};
