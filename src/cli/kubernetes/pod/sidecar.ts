// The second container of a pod. All pods of a StatefulSet mount the same Secrets, and the kubelet
// never updates a file that is mounted alone (subPath). So this container mounts the keys of all
// pods, and passes on only its own.
import { join } from 'node:path';
import { report } from '#base/command-line/process-io.ts';
import { systemEffects } from '#base/io/effects.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { exists, readText } from '#certs-tool/files.ts';
import { paths, peerPaths } from '#cli/kubernetes/paths.ts';
import { parseRelease, podsOf } from '#cli/kubernetes/release.ts';
import { admitWaitingPods } from './admission.ts';
import { repeatUntil } from './repeat.ts';

/** Copies the files of one pod that have changed. A deleted Secret leaves its last copy in use. */
export const copyOwnFiles = (pod: string, from: string, to: string): void => {
  // The first source that exists counts. The key comes last, because a start waits for it.
  const sourcesByName = {
    'client-ca.crt': ['client-ca.crt'],
    'https.crt': ['https.crt'],
    'https.key': ['https.key'],
    'peer-ca.crt': ['peer-ca.crt', `${pod}.ca`],
    'peer.crt': [`${pod}.crt`],
    'peer.key': [`${pod}.key`],
  };
  for (const [name, sources] of Object.entries(sourcesByName)) {
    const source = sources.map((file) => join(from, file)).find(exists);
    if (source === undefined) continue;
    const path = join(to, name);
    const content = readText(source);
    if (exists(path) && readText(path) === content) continue;
    writeFileAtomically({ path, content }, systemEffects);
    report(`updated ${name}`);
  }
};

/** Runs until the container is stopped. */
export const runSidecar = async (pod: string): Promise<void> => {
  // Any other status would make each pod that is deleted count as failed.
  process.on('SIGTERM', () => process.exit(0));
  const copy = (): boolean => {
    copyOwnFiles(pod, paths.secrets, paths.certs);
    return false;
  };
  const admit = async (): Promise<boolean> => {
    await admitWaitingPods(paths.data, peerPaths, podsOf(parseRelease(readText(paths.release))));
    return false;
  };
  // Separately, so that a node that hangs still gets its certificates.
  await Promise.all([repeatUntil(copy), repeatUntil(admit)]);
};
