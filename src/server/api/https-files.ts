// An API server's HTTPS material, from the files that its node reads for it.
import { type CodedError, toCodedError } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import type { Remote } from '#base/ipc/channel.ts';
import type { NodeConfig } from '#config/config.ts';
import { loadHttpsMaterial } from '#security/tls/material.ts';
import { reloadableMaterial } from '#security/tls/reloadable-material.ts';
import type { HttpsMaterial } from '#security/tls/tls-options.ts';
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
  let failure: CodedError | undefined;
  const readFile = (path: string): string => {
    if (failure !== undefined) throw failure;
    return texts[path] ?? '';
  };
  const material = reloadableMaterial((inUse?: HttpsMaterial) =>
    loadHttpsMaterial(http, readFile, clock.wallMs(), inUse),
  );
  const fetch = async (): Promise<void> => {
    try {
      texts = await host.readHttpsFiles();
      failure = undefined;
    } catch (error) {
      failure = toCodedError(error);
    }
  };
  return { material, fetch };
};
