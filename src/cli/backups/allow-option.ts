// `--allow`, of the commands that load.

import { InvalidArgumentError, Option } from '@commander-js/extra-typings';
import { objectionKinds, objectionKindsFrom } from '#protocol/load-objections.ts';

const choices = objectionKinds.join(', ');

export const allowOption = new Option(
  '--allow <KINDS>',
  `load a schema that is refused for these (comma-separated): ${choices}`,
).argParser((list) => {
  try {
    return objectionKindsFrom(list);
  } catch {
    throw new InvalidArgumentError(`Use ${choices}.`);
  }
});
