// The entry point of `stockade-kubernetes`, which the pods and jobs of the Helm chart run
// (docs/internals/architecture.md#the-helm-chart). Each command loads only its own code, because
// the sidecar stays in memory.
import { Command } from '@commander-js/extra-typings';
import { runProgram } from '#base/command-line/program.ts';
import { parseRelease } from './release.ts';

const program = new Command('stockade-kubernetes')
  .description('The commands of the Helm chart. See docs/guides/kubernetes.md.')
  .enablePositionalOptions();

program
  .command('offline')
  .description("stop this pod's node, run a command, and start the node again")
  .argument('<COMMAND>')
  .argument('[ARGUMENT...]')
  .passThroughOptions()
  .addHelpText('after', '\nExample: stockade-kubernetes offline stockade recover')
  .action(async (command, parameters) => {
    const { runOffline } = await import('./pod/offline.ts');
    process.exitCode = await runOffline(command, parameters);
  });

program
  .command('start')
  .description("wait until this pod's node may run, and become its process")
  .argument('<POD>')
  .argument('<IP>')
  .action(async (name, address) => {
    const { startNode } = await import('./pod/start.ts');
    await startNode(name, address);
  });

program
  .command('sidecar')
  .description("give this pod's node its certificates and, while it leads, admit new pods")
  .argument('<POD>')
  .action(async (name) => {
    const { runSidecar } = await import('./pod/sidecar.ts');
    await runSidecar(name);
  });

program
  .command('issue')
  .description('create the missing Secrets, and renew the certificates and tokens that are due')
  .argument('<RELEASE>', 'its description, as JSON in base64', (text) =>
    parseRelease(Buffer.from(text, 'base64').toString()),
  )
  .option('--check', 'first check that the settings are valid, and that no member loses its pod')
  .action(async (release, { check }) => {
    const { runJob } = await import('./job/run-job.ts');
    await runJob(release, check === true);
  });

process.umask(0o077);
void runProgram(program);
