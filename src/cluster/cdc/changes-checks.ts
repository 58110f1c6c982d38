// What the process that reads captured changes may send to the webhook's sender.
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import { orUndefined, shapeOf } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { changesPageSchema } from '#protocol/changes.ts';
import type { ChangesService } from './changes-main.ts';

export const changesChecks: ChildChecks<ChangesService> = {
  replies: { highWater: shapeOf(count()), read: orUndefined(shapeOf(changesPageSchema)) },
  calls: {},
};
