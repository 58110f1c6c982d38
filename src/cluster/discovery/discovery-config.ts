// Creates the configured discovery provider. Its settings file can contain passwords and must be
// private. Consul and etcd require TLS except on loopback.

import { dirname, resolve } from 'node:path';
import type { DiscoveryConfig } from '#config/cluster-config.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import { closestName } from '#config/spelling.ts';
import { readPrivateText, readPublicText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import { isLoopback } from '#identity/loopback.ts';
import { unreachable } from '#invariant.ts';
import type { FileSystem } from '#io/file-system.ts';
import { consulDiscovery } from './consul-discovery.ts';
import { type Discovery, staticDiscovery } from './discovery.ts';
import { dnsDiscovery, dnsSrvDiscovery } from './dns-discovery.ts';
import { etcdDiscovery } from './etcd-discovery.ts';
import type { StoreAccess } from './json-request.ts';

/** Allowed keys of the settings file, by mode. */
const dnsKeys = ['servers', 'family', 'port'];
const storeKeys = ['endpoints', 'ca', 'certificate', 'key'];
const keysByMode: Readonly<Record<DiscoveryConfig['mode'], readonly string[]>> = {
  dns: dnsKeys,
  'dns-srv': ['servers', 'family'],
  consul: [...storeKeys, 'token', 'datacenter'],
  etcd: [...storeKeys, 'user', 'password'],
};

/** @throws CodedError `config_invalid`, `file_permissions` */
export const openDiscovery = (
  { cluster, node, peer }: NodeConfig,
  files: FileSystem,
): Discovery => {
  const { discovery, join } = cluster;
  if (discovery === undefined) return staticDiscovery(join);
  const { mode, name } = discovery;
  const settings = readSettings(discovery, files);
  const dns = {
    name,
    port: settings.integer('port', peer.advertise.port, 65_535),
    servers: settings.list('servers'),
    family: settings.family(),
  };
  if (mode === 'dns') return dnsDiscovery(dns);
  if (mode === 'dns-srv') return dnsSrvDiscovery(dns);
  const registration = { prefix: name, name: node.name, address: formatAddress(peer.advertise) };
  const store = { ...registration, access: readStoreAccess(settings, files) };
  switch (mode) {
    case 'consul':
      return consulDiscovery({
        ...store,
        token: settings.text('token'),
        datacenter: settings.text('datacenter'),
      });
    case 'etcd':
      return etcdDiscovery({
        ...store,
        user: settings.text('user'),
        password: settings.text('password'),
      });
    default:
      return unreachable(mode);
  }
};

interface SettingsReader {
  readonly path: string;
  text(key: string): string;
  list(key: string): readonly string[];
  integer(key: string, defaultValue: number, max: number): number;
  family(): 0 | 4 | 6;
}

const readSettings = ({ mode, file }: DiscoveryConfig, files: FileSystem): SettingsReader => {
  const path = file ?? '';
  const fields = file === undefined ? {} : parseFields(file, readPrivateText(file, files));
  const allowedKeys = keysByMode[mode];
  const unknownKey = Object.keys(fields).find((key) => !allowedKeys.includes(key));
  if (unknownKey !== undefined) {
    throw configError(
      path,
      `unknown setting ${unknownKey} for ${mode}`,
      `Did you mean ${closestName(unknownKey, allowedKeys)}?`,
    );
  }
  return {
    path,
    text: (key) => {
      const value = fields[key] ?? '';
      if (typeof value === 'string') return value;
      throw configError(path, `${key} must be a string`, 'Put it in quotes.');
    },
    list: (key) => {
      const value = fields[key] ?? [];
      if (Array.isArray(value) && value.every((item) => typeof item === 'string')) return value;
      throw configError(
        path,
        `${key} must be a list of strings`,
        'For example ["10.0.0.1:2379", "10.0.0.2:2379"].',
      );
    },
    integer: (key, defaultValue, max) => {
      const value = fields[key] ?? defaultValue;
      const isValid = typeof value === 'number' && Number.isSafeInteger(value);
      if (isValid && value > 0 && value <= max) return value;
      throw configError(path, `${key} must be an integer in range`, `Use 1 to ${max}.`);
    },
    family: () => {
      const value = fields['family'] ?? 0;
      if (value === 0 || value === 4 || value === 6) return value;
      throw configError(path, 'family must be an IP version', 'Use 4, 6, or 0 for both.');
    },
  };
};

const parseFields = (path: string, text: string): Readonly<Record<string, unknown>> => {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw configError(path, 'it is not JSON', 'Check its syntax.');
  }
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return { ...value };
  throw configError(
    path,
    'expected a JSON object',
    'For example {"endpoints": ["https://10.0.0.1:2379"]}.',
  );
};

const configError = (path: string, reason: string, hint: string): CodedError =>
  new CodedError('config_invalid', `${path}: ${reason}`, { hint });

const readStoreAccess = (settings: SettingsReader, files: FileSystem): StoreAccess => {
  const { path } = settings;
  const endpoints = settings.list('endpoints');
  if (endpoints.length === 0)
    throw configError(path, 'it has no endpoints', 'Set "endpoints" to the URLs of the store.');
  for (const endpoint of endpoints) {
    const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
    const isLoopbackHttp = url?.protocol === 'http:' && isLoopback(url.hostname);
    if (url?.protocol === 'https:' || isLoopbackHttp) continue;
    throw configError(
      path,
      `${JSON.stringify(endpoint)} is not a valid endpoint`,
      'Use https://host:port; http:// on loopback only.',
    );
  }
  const readPem = (key: string, read: typeof readPublicText): string | undefined => {
    const pemPath = settings.text(key);
    return pemPath === '' ? undefined : read(resolve(dirname(path), pemPath), files);
  };
  const ca = readPem('ca', readPublicText);
  const certificate = readPem('certificate', readPublicText);
  const key = readPem('key', readPrivateText);
  if ((certificate === undefined) !== (key === undefined)) {
    throw configError(path, 'certificate and key are not both set', 'Set both or none.');
  }
  return {
    endpoints,
    ...(ca === undefined ? {} : { ca }),
    ...(certificate === undefined || key === undefined ? {} : { certificate, key }),
  };
};
