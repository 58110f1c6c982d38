// Selects the settings that this node passes to a voter that it admits.
import { dirname, resolve } from 'node:path';
import { readStoreFile, readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import type { FileReader } from '#base/io/file-system.ts';
import type { JoinSettings } from '#cluster/join/join-settings.ts';
import type { NodeConfig } from '#config/config.ts';
import { scopeOf } from '#config/scopes.ts';
import { settings } from '#config/settings.ts';
import { certificateBlocksIn } from '#security/tls/pem.ts';

/** Reads the store file again, because it can change while the node runs. */
export const offeredSettings = (config: NodeConfig, files: FileReader): JoinSettings => {
  const given = Object.entries(config.givenTexts).map(([key, text]) => ({ key, text }));
  const copied = given.filter(({ key }) => scopeOf(key) === 'cluster');
  const missing = given
    .filter(({ key }) => scopeOf(key) === 'cluster-by-hand' || scopeOf(key) === 'node-by-hand')
    .filter(({ key, text }) => text !== String(settings.get(key)?.schema.default))
    .map(({ key }) => key);
  const path = config.backup.auto.store;
  if (path === undefined) return { copied, missing };
  try {
    return { copied, missing, store: offeredStore(path, files) };
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    // A broken store file must not keep a cluster from replacing a node.
    const needStore = ['backup.auto.store', 'backup.auto.interval'];
    return {
      copied: copied.filter(({ key }) => !needStore.includes(key)),
      missing: [...missing, ...needStore],
    };
  }
};

/** Lists what is copied, so that a key that is added to store files stays here by default. */
const offeredStore = (path: string, files: FileReader): NonNullable<JoinSettings['store']> => {
  const file = readStoreFile(path, files);
  const store = readStoreSettings(path, files);
  const encryption = file.recipients === undefined ? {} : { recipients: file.recipients };
  const missing = file.identityFile === '' ? [] : ['identityFile'];
  if (file.type === 'directory') {
    const directory = resolve(dirname(path), file.path);
    return { file: { type: 'directory', path: directory, ...encryption }, missing };
  }
  const credentials = ['accessKeyId', 'secretAccessKey', 'sessionToken'] as const;
  missing.push(...credentials.filter((key) => file[key] !== ''));
  // Without "insecure", http:// would make the file invalid, and the node would not start.
  const { protocol, host, pathname } = new URL(file.endpoint);
  if (protocol === 'http:') missing.push('endpoint', 'insecure');
  const endpoint = `https://${host}${pathname.replace(/\/$/, '')}`;
  // The PEM file of a self-signed certificate may also hold its key.
  const certificates = certificateBlocksIn((store.kind === 's3' && store.ca) || '');
  const { region, bucket, prefix, pathStyle } = file;
  return {
    file: { type: 's3', endpoint, region, bucket, prefix, pathStyle, ...encryption },
    ...(certificates.length > 0 && { ca: `${certificates.join('\n')}\n` }),
    missing,
  };
};
