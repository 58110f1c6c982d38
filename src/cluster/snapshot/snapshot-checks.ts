// What the processes that create and receive a snapshot may send to the node.

import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { fitsRange } from '#base/ipc/job.ts';
import { amount, bytes, fields, ignored, shapeOf, text } from '#base/json/message-shape.ts';
import { checkedSchema, offerSchema } from '#db/snapshot/snapshot-schemas.ts';
import type { CreateService } from './create-main.ts';
import type { ReceiveService } from './receive-main.ts';

/** The sender compares the position with its log. */
export const createChecks: ChildChecks<CreateService> = {
  replies: {
    create: shapeOf(fields({ offer: offerSchema, readMs: amount })),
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
    finish: shapeOf(fields({ ...checkedSchema.properties, generation: text })),
  },
  calls: {},
};
