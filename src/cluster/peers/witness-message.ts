// What nodes store and tell each other about their data's origin; see
// cluster/consistency/witnesses.ts.

import * as Type from 'typebox';
import { count } from '#base/json/shapes.ts';

/** The limit for each list of records. Only the newest are kept. */
export const recordsMax = 1024;

const name = Type.String({ maxLength: 256 });
const list = <Item extends Type.TSchema>(item: Item) =>
  Type.Immutable(Type.Array(item, { maxItems: recordsMax }));

export const witnessRecordsSchema = Type.Object({
  /** A content check found all voters equal at this entry, which voids the earlier copies. */
  confirmedIndex: count(),
  /** Snapshots, each with its last entry. `from` is empty if the sender is not known. */
  copies: list(Type.Object({ from: name, to: name, index: count() })),
  /** Nodes that were quarantined. Their data may have been wrong up to this entry. */
  diverged: list(Type.Object({ name, index: count() })),
  /** The message of `content_differs` after the content check at this entry, or empty. */
  finding: Type.Object({ index: count(), text: Type.String({ maxLength: 65_536 }) }),
});

export type WitnessRecords = Readonly<Type.Static<typeof witnessRecordsSchema>>;
