// Rules that involve several settings.
import { isLoopback, isLoopbackAddress } from '#base/identity/loopback.ts';
import { isWildcardAddress } from './own-addresses.ts';
import { configError } from './setting.ts';
import type { Settings } from './settings.ts';

/** @throws CodedError `config_invalid` if settings contradict each other */
export const refuseConflicts = (settings: Settings): void => {
  checkHttp(settings);
  checkBootstrap(settings);
  checkDiscovery(settings);
  checkWebhook(settings);
  checkBackups(settings);
};

const refuseIf = (condition: boolean, message: string, hint: string): void => {
  if (condition) throw configError(message, hint);
};

const isSet = (value: unknown): boolean => value !== undefined;

const checkHttp = ({ http, insecure }: Settings): void => {
  refuseIf(
    (http.verifyClient || isSet(http.certificateUser)) && !isSet(http.clientCa),
    `http.${http.verifyClient ? 'verifyClient' : 'certificateUser'} is set, but http.clientCa is not`,
    'Set http.clientCa to the CA that issues client certificates.',
  );
  refuseIf(
    insecure.anonymous.length > 0 && !isLoopbackAddress(http.listen.host),
    'insecure.anonymous is set, but http.listen is not on loopback',
    'Use 127.0.0.1 or [::1].',
  );
};

const checkBootstrap = ({ cluster, peer }: Settings): void => {
  if (cluster.bootstrapExpect === 0) return;
  refuseIf(
    cluster.join.length === 0 && !isSet(cluster.discovery.mode),
    'cluster.bootstrapExpect requires a way to find the other nodes',
    'Set cluster.join to their addresses, or cluster.discovery.mode.',
  );
  const { host } = peer.advertise ?? peer.listen;
  refuseIf(
    isWildcardAddress(host),
    `the others cannot reach this node at ${host}`,
    'Set peer.advertise to a host that other nodes can reach.',
  );
};

const checkDiscovery = ({ cluster }: Settings): void => {
  const { mode, name, config } = cluster.discovery;
  if (mode === undefined) return;
  const isKeyValueStore = mode === 'consul' || mode === 'etcd';
  refuseIf(
    cluster.join.length > 0,
    'cluster.join and cluster.discovery.mode are both set',
    'Set one of them.',
  );
  refuseIf(
    isKeyValueStore && !isSet(config),
    `cluster.discovery.mode is ${mode}, but cluster.discovery.config is not set`,
    `Set it to a file that contains the URLs of ${mode}.`,
  );
  refuseIf(
    !isKeyValueStore && !isSet(name),
    `cluster.discovery.mode is ${mode}, but cluster.discovery.name is not set`,
    'Set it to the DNS name to resolve.',
  );
  refuseIf(
    isKeyValueStore && !/^[A-Za-z0-9._/-]*$/.test(name ?? ''),
    `cluster.discovery.name is ${JSON.stringify(name)}`,
    'Use letters, digits, dots, hyphens and slashes.',
  );
};

const checkWebhook = ({ cdc, insecure }: Settings): void => {
  if (cdc.endpoint === undefined) return;
  const { protocol, hostname } = new URL(cdc.endpoint);
  const isTestReceiver = protocol === 'http:' && insecure.cdcEndpoint && isLoopback(hostname);
  refuseIf(!cdc.enabled, 'cdc.endpoint is set, but cdc.enabled is not', 'Set cdc.enabled to true.');
  refuseIf(
    protocol !== 'https:' && !isTestReceiver,
    'cdc.endpoint is not https',
    'Use https://. insecure.cdcEndpoint allows http:// on loopback only.',
  );
  refuseIf(
    isSet(cdc.tls.certificate) !== isSet(cdc.tls.key),
    'cdc.tls.certificate and cdc.tls.key must be set together',
    'Set both or none.',
  );
  refuseIf(
    cdc.transmitMinBackoffMs > cdc.transmitMaxBackoffMs,
    'cdc.transmitMinBackoffMs is above cdc.transmitMaxBackoffMs',
    'Swap them.',
  );
};

const checkBackups = ({ backup, restore }: Settings): void => {
  refuseIf(
    isSet(backup.auto.store) !== isSet(backup.auto.interval),
    'backup.auto.store and backup.auto.interval must be set together',
    'Set both the store file and the interval, for example 1h.',
  );
  refuseIf(
    isSet(restore.auto.file) && isSet(restore.auto.store),
    'restore.auto.file and restore.auto.store are both set',
    'Set one of them.',
  );
  const { store, file, name, to, before, cluster, onFailure } = restore.auto;
  refuseIf(
    backup.auto.rebuild && !isSet(backup.auto.store),
    'backup.auto.rebuild is set without backup.auto.store',
    'Set the store and the interval, too.',
  );
  refuseIf(
    backup.auto.rebuild &&
      ((store ?? file ?? name ?? to ?? cluster) !== undefined ||
        before > 0 ||
        onFailure !== 'refuse'),
    'backup.auto.rebuild and restore.auto are both set',
    'Remove restore.auto: a rebuild always restores the newest state. To go back once, use stockade restore.',
  );
  for (const [key, value] of Object.entries({ name, to, before: before || undefined, cluster })) {
    refuseIf(
      value !== undefined && !isSet(store),
      `restore.auto.${key} is set without restore.auto.store`,
      'Set the store, too.',
    );
  }
  refuseIf(
    to !== undefined && before > 0,
    'restore.auto.to and restore.auto.before are both set',
    'Set one of them.',
  );
};
