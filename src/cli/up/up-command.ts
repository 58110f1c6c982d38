// `stockade up`: runs a secure cluster on this machine, until Ctrl-C or until a command has ended.
//
// A test run waits for this program each time. So it loads little before it starts the node's
// process, and imports the rest while that process loads its own code.

import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';
import { developmentOnlyNotice, isLinuxWithProc } from '#base/io/platform.ts';
import { usesDefaultDirectory } from '#cli/target.ts';
import { defineUpCommand } from './options.ts';
import { runTemporaryCluster } from './temporary-cluster.ts';

export const upCommand = defineUpCommand().action(async (words, options, command) => {
  // Otherwise this program would take the command's options, and run a mistyped word.
  if (words.length > 0 && process.argv.at(-words.length - 1) !== '--')
    command.error('too many arguments; put -- before a command');
  const { load } = options;
  if (load !== undefined && load !== '-' && systemFiles.status(followLink(load)) === undefined)
    throw new CodedError('usage', `there is no file ${load}`);
  if (!isLinuxWithProc()) report(developmentOnlyNotice);
  if (options.temporary) return runTemporaryCluster(options, words);
  const { runLastingCluster } = await import('./lasting-cluster.ts');
  return runLastingCluster(options, words, usesDefaultDirectory(command));
});
