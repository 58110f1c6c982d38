// What the processes that create and receive a snapshot may send to the node.
import type { ChildChecks } from '#ipc/child-channel.ts';
import { fitsRange } from '#ipc/job.ts';
import { amount, bytes, fields, flag, ignored, shapeOf, text, texts } from '#json/message-shape.ts';
import { count, hexDigits } from '#json/shapes.ts';
import type { CreateService } from './create-main.ts';
import type { ReceiveService } from './receive-main.ts';

const position = { index: count(), term: count() };

/** The sender compares the position with its log. */
export const createChecks: ChildChecks<CreateService> = {
  replies: {
    create: shapeOf(
      fields({
        offer: fields({ ...position, bytes: count(), rawBytes: count(), digest: hexDigits(64) }),
        readMs: amount,
      }),
    ),
    read: shapeOf(bytes),
  },
  fits: { read: fitsRange },
  calls: {},
};

/** The receiver compares the position with the offer, and names the generation itself. */
export const receiveChecks: ChildChecks<ReceiveService> = {
  replies: {
    start: ignored,
    write: ignored,
    finish: shapeOf(
      fields({
        ...position,
        membership: fields({
          voters: texts,
          votersOutgoing: texts,
          learners: texts,
          learnersNext: texts,
          autoLeave: flag,
        }),
        clusterRecord: text,
        active: texts,
        generation: text,
      }),
    ),
  },
  calls: {},
};
