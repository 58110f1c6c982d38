// Stops a release that has no pod for a member. A voter without a pod still counts towards the
// quorum, so the next restart or eviction could stop all writes.
import * as Type from 'typebox';
import { print } from '#base/command-line/process-io.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import { parseMessage } from '#base/json/schema.ts';
import { ApiClient } from '#cli/client/api-client.ts';
import { podsOf, podsPerRoleMax, type Release, urlOf } from '#cli/kubernetes/release.ts';
import type { Secrets } from './kubernetes-api.ts';

const nodeList = Type.Object({ nodes: Type.Array(Type.Object({ id: Type.String() })) });
const timeoutMs = 10_000;

/** The names of the members according to a ready voter, or undefined if none answers. */
export const askForMembers = async (
  release: Release,
  secrets: Secrets,
): Promise<readonly string[] | undefined> => {
  const credentials = await secrets.read(`${release.name}-monitor`);
  if (credentials === undefined) return undefined;
  const client = new ApiClient({
    url: new URL(urlOf(release)),
    ca: credentials['ca.crt'] || undefined,
    authorization: `Bearer ${credentials['token']}`,
    certificate: undefined,
    credentialsHint: '',
  });
  try {
    const text = await client.request({ path: '/nodes?nonvoters&ver=2&timeout=1s', timeoutMs });
    return parseMessage(nodeList, text)?.nodes.map(({ id }) => id);
  } catch (error) {
    print(`no voter lists the members, so the volumes are checked: ${messageOf(error)}`);
    return undefined;
  } finally {
    client.close();
  }
};

/**
 * @param members undefined if the cluster is down. Every pod with a volume then counts as a member,
 *   which still allows the upgrade that repairs the cluster.
 * @throws CodedError `safety_check`
 */
export const refuseDroppedMembers = async (
  release: Release,
  members: readonly string[] | undefined,
  hasVolume: (pod: string) => Promise<boolean>,
): Promise<void> => {
  const kept = new Set(podsOf(release).map(({ name }) => name));
  const dropped: string[] = [];
  for (const { name } of podsOf({
    ...release,
    voters: podsPerRoleMax,
    readReplicas: podsPerRoleMax,
  })) {
    if (!kept.has(name) && (members?.includes(name) ?? (await hasVolume(name)))) dropped.push(name);
  }
  if (dropped.length === 0) return;
  const remedy =
    members === undefined
      ? 'The cluster does not answer. If they were removed from it, delete their PersistentVolumeClaims.'
      : `To shrink the cluster, first run: kubectl -n ${release.namespace} exec ${release.name}-0 -- stockade remove ${dropped.join(' ')}`;
  throw new CodedError('safety_check', `members would lose their pods: ${dropped.join(', ')}`, {
    hint: `Check the values voters and readReplicas. ${remedy}`,
  });
};
