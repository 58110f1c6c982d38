// `stockade run`: one node in the foreground, for systemd, containers and `stockade up`.

import { integerIn } from '#command-line/parsers.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { requireSafeEnvironment } from '#server/environment.ts';
import { addSettingOptions, readNodeConfig } from './node-config.ts';
import { configFileOf, findTarget, targetCommand } from './target.ts';

const ownerOnlyUmask = 0o077;

export const runCommand = targetCommand('run')
  .description('run one node in the foreground')
  .option('--supervised', 'stop when the supervising process closes standard input')
  .option('--nodes-on-machine <N>', 'divide the default memory budget by N', integerIn(1, 1000))
  .addHelpText('after', '\nExample: stockade run --config /var/lib/stockade/node/node.yaml')
  .action(async (options) => {
    requireSafeEnvironment(processEnvironment());
    // Keeps the files that SQLite and child processes create private.
    process.umask(ownerOnlyUmask);
    // An unhandled SIGHUP would terminate the node, and there is nothing to reload yet.
    process.on('SIGHUP', () => {});
    // Imported here so that other commands do not load the server.
    const { runNode } = await import('./run-node.ts');
    const config = readNodeConfig(
      configFileOf(findTarget(options)),
      options,
      options.nodesOnMachine,
    );
    await runNode(config, options.supervised === true);
  });
addSettingOptions(runCommand);
