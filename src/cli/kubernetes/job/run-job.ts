// One run of the chart's Job or CronJob. It can be interrupted and repeated at any point.

import { print } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { parsePodConfigs } from '#cli/kubernetes/pod-config.ts';
import type { Release } from '#cli/kubernetes/release.ts';
import { issueCertificates } from './certificates.ts';
import { askForMembers, refuseDroppedMembers } from './dropped-members.ts';
import { KubernetesApi } from './kubernetes-api.ts';
import { updateUsers } from './users.ts';

/** On a volume in memory. */
const authorityDirectory = '/tmp/authority';

/** @param isNewRelease whether Helm is about to apply the release, which an error prevents */
export const runJob = async (release: Release, isNewRelease: boolean): Promise<void> => {
  using api = new KubernetesApi(release);
  if (isNewRelease) {
    parsePodConfigs(release);
    const members = await askForMembers(release, api);
    await refuseDroppedMembers(release, members, (pod) => api.hasVolume(pod));
  }
  if (!release.certificates.supplied) await issueCertificates(release, api, authorityDirectory);
  const https = await api.read(`${release.name}-https`);
  if (https === undefined) {
    throw new CodedError('not_ready', `there is no Secret ${release.name}-https`, {
      hint: 'See "Your own certificates" in docs/guides/kubernetes.md.',
    });
  }
  await updateUsers(release, api, https['ca.crt'] ?? '', Date.now());
  print('the Secrets are up to date');
};
