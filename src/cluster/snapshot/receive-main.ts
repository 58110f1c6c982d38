// The process that receives one snapshot. Only here is a peer's file written, decompressed and
// validated. It removes its temporary files and exits when the node releases it or dies.

import { invariant } from '#base/invariant.ts';
import { systemEffects } from '#base/io/effects.ts';
import { serveJob } from '#base/ipc/job.ts';
import { IncomingSnapshot } from '#db/snapshot/receive-snapshot.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';

export interface ReceiveRequest {
  readonly directory: string;
  readonly cluster: string;
  readonly offer: SnapshotOffer;
  /** The node has the snapshot's configuration, which this process never sees. */
  readonly hasConfiguration: boolean;
}

let snapshot: IncomingSnapshot | undefined;

const service = {
  start: ({ directory, ...expected }: ReceiveRequest): void => {
    const { files } = systemEffects;
    snapshot = IncomingSnapshot.open({ dataDirectory: directory, ...expected, files });
  },
  write: (bytes: Uint8Array) => snapshot?.write(bytes),
  /** Validates the complete snapshot. The node then makes it a generation. */
  finish: () => {
    invariant(snapshot !== undefined, 'a transfer is started first');
    return snapshot.finish();
  },
};

export type ReceiveService = typeof service;

serveJob(service, () => snapshot?.clear());
