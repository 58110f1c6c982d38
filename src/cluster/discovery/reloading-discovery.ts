// Lets discovery use a new token, password or certificate without a restart.

import { isDeepStrictEqual } from 'node:util';
import { type ConfiguredFiles, tryRefresh } from '#base/configured-files/file-group.ts';
import type { Discovery } from './discovery.ts';

/**
 * Reads `files` again after a failed call, and replaces the provider when its settings have
 * changed. The registration of the previous provider expires by itself.
 *
 * @throws the error of `readSettings`, as do later calls while the files are invalid
 */
export const reloadingDiscovery = <Settings>(
  Provider: new (settings: Settings) => Discovery,
  files: ConfiguredFiles,
  readSettings: () => Settings,
): Discovery => {
  let settings = readSettings();
  let provider = new Provider(settings);
  const withProvider = async <Result>(call: (current: Discovery) => Promise<Result>) => {
    try {
      const latest = readSettings();
      if (!isDeepStrictEqual(latest, settings)) provider = new Provider(latest);
      settings = latest;
      return await call(provider);
    } catch (error) {
      await tryRefresh(files);
      throw error;
    }
  };
  return {
    targets: () => withProvider((current) => current.targets()),
    claim: (proposal) => withProvider((current) => current.claim(proposal)),
    close: () => provider.close(),
  };
};
