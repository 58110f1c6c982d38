// Compares the running Node.js with the pinned one. An older one lacks security fixes, and any
// other may differ in the private interfaces that Stockade relies on.
import { CodedError } from '#base/errors.ts';
import { pinnedRuntimes } from '#base/io/platform.ts';

/** Negative if version `a` is older than `b`, and 0 if they are equal. */
export const compareVersions = (a: string, b: string): number => {
  const [left = [], right = []] = [a, b].map((version) => version.match(/\d+/g)?.map(Number));
  return left.map((part, index) => part - (right[index] ?? 0)).find((gap) => gap !== 0) ?? 0;
};

/**
 * Returns a warning unless this is the pinned Node.js.
 *
 * @param running a version such as `24.1.0`
 * @throws CodedError `config_invalid` if it is older than the pin of `platform`
 */
export const checkRuntime = (
  running = process.versions.node,
  platform = `${process.platform}-${process.arch}`,
): string | undefined => {
  const pinned = pinnedRuntimes[platform];
  if (pinned === undefined) return `Stockade has not been tested on ${platform}`;
  const order = compareVersions(running, pinned);
  if (order === 0) return undefined;
  if (order > 0) {
    return `Node.js ${running} is newer than the pinned ${pinned}, and has not been tested with this release`;
  }
  throw new CodedError('config_invalid', `Node.js ${running} is older than the pinned ${pinned}`, {
    hint: 'Start the node with the stockade command, which uses its own Node.js. In a clone of the repository, run npm ci first.',
  });
};
