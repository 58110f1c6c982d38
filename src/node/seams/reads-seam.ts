// How a front tells its node whether it reads; see visibility/group-commits.ts.
import { emptyCodec, type Method, type SeamEvent } from '#process/seam.ts';

/** Front to node: answered when readers see all that is applied, as they do until `endReads`. */
export const beginReads: Method<undefined, undefined> = {
  kind: 70,
  request: emptyCodec,
  reply: emptyCodec,
};

/** Front to node: no read begins before the next `beginReads` is answered. */
export const endReads: SeamEvent<undefined> = { kind: 71, value: emptyCodec };
