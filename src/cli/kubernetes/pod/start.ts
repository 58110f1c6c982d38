// Prepares the node of a pod, and replaces this process with it.
import { isIPv6 } from 'node:net';
import { dirname } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { createDirectories, systemFiles } from '#base/io/file-system.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { exists, readText } from '#certs-tool/files.ts';
import { paths } from '#cli/kubernetes/paths.ts';
import { formatPodConfig } from '#cli/kubernetes/pod-config.ts';
import { parseRelease, podsOf, type Release } from '#cli/kubernetes/release.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import type { NodeConfig } from '#config/config.ts';
import { maybeCreateIdentity } from '#config/data-directory/create-identity.ts';
import { readIdentity } from '#config/data-directory/node-files.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { peerCertificateIdentity } from '#security/tls/material.ts';
import { waitForCluster } from './admission.ts';
import { isKeptOffline } from './offline.ts';
import { repeatUntil } from './repeat.ts';

/** The kubelet updates this file after a `helm upgrade`. */
const readRelease = (): Release => parseRelease(readText(paths.release));

/** @param address the pod's IP address */
export const startNode = async (name: string, address: string): Promise<void> => {
  await repeatUntil(() => {
    if (isKeptOffline()) throw new CodedError('not_ready', 'a command keeps the node stopped');
    if (exists(paths.offline)) systemFiles.remove(paths.offline);
    writeConfig(name, address);
    prepareVolume(readNodeConfig(paths.config));
    return true;
  });
  await waitForCluster(readNodeConfig(paths.config), () => podsOf(readRelease()));
  // The number of voters may have changed during the wait.
  writeConfig(name, address);
  const command = ['env', 'stockade', 'run', '--config', paths.config];
  process.execve?.('/usr/bin/env', command, processEnvironment());
};

const writeConfig = (name: string, address: string): void => {
  const release = readRelease();
  const pod = podsOf(release).find((one) => one.name === name);
  if (pod === undefined) {
    throw new CodedError('config_invalid', `the release has no pod ${name}`, {
      hint: 'Undo kubectl scale, and change the value voters or readReplicas instead.',
    });
  }
  const content = formatPodConfig(release, pod, isIPv6(address) ? '[::]' : '0.0.0.0');
  writeFileAtomically({ path: paths.config, content }, systemEffects);
};

const prepareVolume = (config: NodeConfig): void => {
  const { node, peer, http } = config;
  const missing = [peer.key, peer.certificate, peer.ca, http.key, http.certificate].find(
    (path) => !exists(path),
  );
  if (missing !== undefined) {
    throw new CodedError('not_ready', `waiting for ${missing}`, {
      hint: `It comes from the Secret ${node.name}-peer or ${readRelease().name}-https, up to two minutes after that is created.`,
    });
  }
  createDirectories(dirname(node.data), systemFiles);
  maybeCreateIdentity(config, systemEffects);
  const { cluster } = readIdentity(node.data, node.name, systemFiles);
  if (peerCertificateIdentity(readText(peer.certificate)).cluster === cluster) return;
  throw new CodedError(
    'data_directory_foreign',
    `this volume belongs to cluster ${cluster}, but the certificates to another`,
    { hint: 'To keep its data, see "Replacing the CAs" in docs/guides/kubernetes.md.' },
  );
};
