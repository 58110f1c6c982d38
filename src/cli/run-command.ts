// `stockade run`: one node in the foreground, for systemd, containers and `stockade up`.

import { Option } from '@commander-js/extra-typings';
import { integerIn } from '#base/command-line/parsers.ts';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { pollUntil } from '#base/io/timers.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { requireSafeEnvironment } from '#server/environment.ts';
import { enlargeThreadPool } from '#server/thread-pool.ts';
import { configFileOf } from './cluster/node-directory.ts';
import { addSettingOptions, readTargetConfig } from './node-config.ts';
import { findTarget, targetCommand } from './target.ts';

const ownerOnlyUmask = 0o077;
const configWaitMs = 120_000;

export const runCommand = targetCommand('run')
  .description('run one node in the foreground')
  .option('--supervised', 'stop when the supervising process closes standard input')
  .option('--nodes-on-machine <N>', 'divide the default memory budget by N', integerIn(1, 1000))
  // `up --temporary` creates the node's directory while this process loads its code.
  .addOption(new Option('--await-config').hideHelp())
  .addHelpText('after', '\nExample: stockade run --config /var/lib/stockade/node/node.yaml')
  .action(async (options) => {
    requireSafeEnvironment(processEnvironment());
    enlargeThreadPool();
    // Keeps the files that SQLite and child processes create private.
    process.umask(ownerOnlyUmask);
    // An unhandled SIGHUP would terminate the node, and there is nothing to reload yet.
    process.on('SIGHUP', () => {});
    // Imported here so that other commands do not load the server.
    const { runNode } = await import('./run-node.ts');
    const target = findTarget(options);
    const path = configFileOf(target);
    if (options.awaitConfig)
      await pollUntil(() => systemFiles.status(path) !== undefined, configWaitMs, systemClock);
    const config = readTargetConfig(target, options, options.nodesOnMachine);
    await runNode(config, options.supervised === true);
  });
addSettingOptions(runCommand);
