// Creates the configured discovery provider. Its settings file can contain passwords and must be
// private. Consul and etcd require TLS except on loopback.

import { dirname, resolve } from 'node:path';
import * as Type from 'typebox';
import type { ConfiguredFiles } from '#base/configured-files/file-group.ts';
import { CodedError } from '#base/errors.ts';
import { isLoopback } from '#base/identity/loopback.ts';
import { unreachable } from '#base/invariant.ts';
import type { FileReader } from '#base/io/file-system.ts';
import { parseJsonFile, parseMessage } from '#base/json/schema.ts';
import { closedObject } from '#base/json/shapes.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import { readCertificates, readClientPair } from '#config/data-directory/pem-files.ts';
import { ConsulDiscovery } from './consul-discovery.ts';
import { type Discovery, staticDiscovery } from './discovery.ts';
import { dnsDiscovery, dnsSrvDiscovery } from './dns-discovery.ts';
import { EtcdDiscovery } from './etcd-discovery.ts';
import type { StoreAccess } from './json-request.ts';
import { reloadingDiscovery } from './reloading-discovery.ts';

const text = Type.String({ default: '' });

const dnsSrvFile = closedObject({
  servers: Type.Array(Type.String(), { default: [] }),
  family: Type.Enum([0, 4, 6], { default: 0, title: '4, 6, or 0 for both' }),
});
const dnsFile = closedObject({
  ...dnsSrvFile.properties,
  port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
});
const storeFile = closedObject({
  endpoints: Type.Array(Type.String(), { minItems: 1 }),
  ca: text,
  certificate: text,
  key: text,
});
const consulFile = closedObject({ ...storeFile.properties, token: text, datacenter: text });
const etcdFile = closedObject({ ...storeFile.properties, user: text, password: text });
const fileName = Type.Optional(Type.String());
const namedFiles = Type.Object({ ca: fileName, certificate: fileName, key: fileName });

/** The default key prefix in Consul and etcd. */
const defaultPrefix = 'stockade';

/** @throws CodedError `config_invalid`, `file_permissions` */
export const openDiscovery = (
  { cluster, node, peer }: NodeConfig,
  files: ConfiguredFiles,
): Discovery => {
  const { mode, name = defaultPrefix, config: path = '' } = cluster.discovery;
  if (mode === undefined) return staticDiscovery(cluster.join);
  const json = (): string => (path === '' ? '{}' : readPrivateText(path, files));
  const parse = <Schema extends Type.TSchema>(schema: Schema): Type.Static<Schema> =>
    parseJsonFile(schema, json(), (reason) => invalidFile(path, reason)).value;
  const registration = {
    prefix: name.replace(/^\/+|\/+$/g, ''),
    name: node.name,
    address: formatAddress(peer.advertise),
  };
  switch (mode) {
    case 'dns':
      return dnsDiscovery({ name, port: peer.advertise.port, ...parse(dnsFile) });
    case 'dns-srv':
      return dnsSrvDiscovery({ name, port: peer.advertise.port, ...parse(dnsSrvFile) });
    case 'consul':
      return reloadingDiscovery(ConsulDiscovery, files, () => {
        const { token, datacenter, ...store } = parse(consulFile);
        return { ...registration, access: readStoreAccess(store, path, files), token, datacenter };
      });
    case 'etcd':
      return reloadingDiscovery(EtcdDiscovery, files, () => {
        const { user, password, ...store } = parse(etcdFile);
        return { ...registration, access: readStoreAccess(store, path, files), user, password };
      });
    default:
      return unreachable(mode);
  }
};

/** The settings file, and the certificates and key that it names. See `ListPaths`. */
export function* discoveryPaths(path: string | undefined, files: FileReader): Generator<string> {
  if (path === undefined) return;
  yield path;
  try {
    const { ca, certificate, key } = parseMessage(namedFiles, readPrivateText(path, files)) ?? {};
    for (const name of [ca, certificate, key]) if (name) yield resolve(dirname(path), name);
  } catch {
    // The next lookup reports an unreadable file.
  }
}

const invalidFile = (path: string, reason: string): CodedError =>
  new CodedError('config_invalid', `${path}: ${reason}`, {
    hint: 'See docs/guides/cluster.md#discovery.',
  });

const readStoreAccess = (
  { endpoints, ca, certificate, key }: Type.Static<typeof storeFile>,
  path: string,
  files: FileReader,
): StoreAccess => {
  for (const [index, endpoint] of endpoints.entries()) {
    const url = URL.parse(endpoint);
    if (url?.protocol === 'https:' || (url?.protocol === 'http:' && isLoopback(url.hostname)))
      continue;
    throw invalidFile(
      path,
      `"endpoints[${index}]" must be https://host:port, or http:// on loopback`,
    );
  }
  if ((certificate === '') !== (key === '')) {
    throw invalidFile(path, '"certificate" and "key" must be set together');
  }
  const beside = (name: string): string => resolve(dirname(path), name);
  return {
    endpoints,
    ...(ca !== '' && { ca: readCertificates(beside(ca), files) }),
    ...(key !== '' && readClientPair(beside(certificate), beside(key), files)),
  };
};
