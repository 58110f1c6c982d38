// The files outside the data directory that a running node uses. Only children use the others, such
// as the store, the CA keys, extensions and the secrets of a webhook.
import { storeFilePaths } from '#backup/store/open-store.ts';
import { FileGroup } from '#base/configured-files/file-group.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import { discoveryPaths } from '#cluster/discovery/discovery-config.ts';
import type { NodeConfig } from '#config/config.ts';
import { authorityFileIn } from './voters/renewer-watch.ts';

export type OutsideFiles = Awaited<ReturnType<typeof openOutsideFiles>>;

/** Reads the files. Each group can hold a thread, so count a new one in thread-pool.ts. */
export const openOutsideFiles = async ({ auth, peer, http, backup, ca, cluster }: NodeConfig) => {
  const groups = {
    auth: new FileGroup(() => [auth.file]),
    issuerCa: new FileGroup(() => [auth.issuerCa]),
    certificates: new FileGroup(() => [
      peer.certificate,
      peer.key,
      peer.ca,
      http.certificate,
      http.key,
      http.clientCa,
    ]),
    storeFile: new FileGroup((files) => storeFilePaths(backup.auto.store, files)),
    discovery: new FileGroup((files) => discoveryPaths(cluster.discovery.config, files)),
    authority: new FileGroup(() => [ca.directory, ca.directory && authorityFileIn(ca.directory)]),
  };
  await Promise.all(Object.values(groups).map((group) => group.load()));
  return groups;
};

/** Keeps the alarm `file_stalled` up to date. */
export const reportStalledFiles = (files: OutsideFiles, alarms: Alarms): void => {
  const groups = Object.values(files);
  const update = (): void => {
    const paths = groups.flatMap(({ stalledPath }) => stalledPath ?? []);
    if (paths.length === 0) alarms.clear('file_stalled');
    else {
      alarms.raise(
        'file_stalled',
        `no response from ${paths.join(', ')}: the node uses what it read last, and sees no changes. Check the disk or mount.`,
      );
    }
  };
  for (const group of groups) group.on('stall', update);
};
