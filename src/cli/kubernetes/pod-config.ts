// The node.yaml of a pod: the operator's settings, and those that the chart depends on.
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { type NodeConfig, parseConfig } from '#config/config.ts';
import { paths, peerPaths } from './paths.ts';
import { httpsPort, type Pod, peerPort, podsOf, type Release } from './release.ts';

const fixedSettings = (release: Release, pod: Pod, listenHost: string) => ({
  node: { name: pod.name, data: paths.data },
  http: {
    listen: `${listenHost}:${httpsPort}`,
    advertise: `${pod.host}:${httpsPort}`,
    certificate: join(paths.certs, 'https.crt'),
    key: join(paths.certs, 'https.key'),
    // The kubelet's probe has no certificate.
    verifyClient: false,
  },
  peer: {
    listen: `${listenHost}:${peerPort}`,
    advertise: pod.peerAddress,
    ...peerPaths,
  },
  auth: { file: paths.auth, source: 'file' },
  ca: { manual: true },
  cluster: {
    bootstrapExpect: release.voters,
    join: podsOf({ ...release, readReplicas: 0 })
      .map(({ peerAddress }) => peerAddress)
      .join(),
    // A rolling restart would remove every member.
    leaveOnStop: false,
  },
  backup: { auto: pod.readReplica ? {} : release.backups },
});

/** The values in nested settings, by their dotted names. */
const flatten = (value: unknown, path: readonly string[] = []): [string, unknown][] =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
    ? Object.entries(value).flatMap(([key, inner]) => flatten(inner, [...path, key]))
    : [[path.join('.'), value]];

/**
 * The text of node.yaml.
 *
 * @param listenHost `0.0.0.0` or `[::]`
 * @throws CodedError `config_invalid` if the operator has set what the chart depends on
 */
export const formatPodConfig = (release: Release, pod: Pod, listenHost: string): string => {
  const fixed = fixedSettings(release, pod, listenHost);
  // In Helm, null unsets a value.
  const given = new Map(flatten(release.settings).filter(([, value]) => value !== null));
  for (const [key] of flatten(fixed)) {
    if (!given.has(key)) continue;
    throw new CodedError('config_invalid', `the chart sets ${key} itself`, {
      hint: 'Remove it from the value `settings`.',
    });
  }
  // A company's CA must not name users unless the operator says so.
  if (!release.certificates.supplied && !given.has('http.clientCa')) {
    given.set('http.clientCa', join(paths.certs, 'client-ca.crt'));
  }
  return `${JSON.stringify({ ...fixed, ...Object.fromEntries(given) }, null, 2)}\n`;
};

/** The configuration of each pod, apart from its variables. @throws CodedError `config_invalid` */
export const parsePodConfigs = (release: Release): readonly NodeConfig[] =>
  podsOf(release).map((pod) =>
    parseConfig({
      flags: new Map(),
      environment: {},
      file: { path: paths.config, text: formatPodConfig(release, pod, '0.0.0.0') },
    }),
  );
