// An API server's HTTPS material, from the files that its node reads for it.
import { isDeepStrictEqual } from 'node:util';
import { type CodedError, toCodedError } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import type { Remote } from '#base/ipc/channel.ts';
import type { NodeConfig } from '#config/config.ts';
import { loadHttpsMaterial } from '#security/tls/material.ts';
import { reloadableMaterial } from '#security/tls/reloadable-material.ts';
import type { HostService } from './host-service.ts';

/**
 * The material reloads from the files as of the last `fetch`.
 *
 * @throws CodedError naming the invalid file
 */
export const openHttpsFiles = async (
  http: NodeConfig['http'],
  host: Remote<HostService>,
  clock: Clock,
) => {
  let texts = await host.readHttpsFiles();
  let loadedTexts = texts;
  let failure: CodedError | undefined;
  const material = reloadableMaterial(() => {
    if (failure !== undefined) throw failure;
    const loaded = loadHttpsMaterial(http, (path) => texts[path] ?? '', clock.wallMs());
    loadedTexts = texts;
    return loaded;
  });
  const fetch = async (): Promise<void> => {
    try {
      texts = await host.readHttpsFiles();
      failure = undefined;
    } catch (error) {
      failure = toCodedError(error);
    }
  };
  /** Whether the fetched files are those in use, so that checking them again can be skipped. */
  const areInUse = (): boolean => failure === undefined && isDeepStrictEqual(texts, loadedTexts);
  return { material, fetch, areInUse };
};
