// The entry point of `stockade`. The commands are imported after the version check, because an old
// Node.js might fail to parse them.
import { Command, type CommandUnknownOpts } from '@commander-js/extra-typings';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { runProgram } from '#base/command-line/program.ts';
import { useConfinement } from '#base/confinement/support.ts';
import { version } from '#base/version.ts';

// Only a node's setting turns it off again.
useConfinement(true);

const oldestNodeMajor = 26;
if (Number.parseInt(process.versions.node, 10) < oldestNodeMajor) {
  process.stderr.write(
    `stockade: this is Node.js ${process.versions.node}, ${oldestNodeMajor} or newer is needed\n`,
  );
  process.exit(exitCodes.configuration);
}
// Without a listener, Node.js would open a debugger port that any local user can reach.
process.on('SIGUSR1', () => undefined);

/** `run` stays resident, and the others run often, so these load only their own code. */
const loadCommands = async (name = ''): Promise<readonly CommandUnknownOpts[]> => {
  if (name === 'run') return [(await import('./run-command.ts')).runCommand];
  if (name === 'up') return [(await import('./up/up-command.ts')).upCommand];
  if (name === 'shell') return [(await import('./shell/shell-command.ts')).shellCommand];
  if (['ready', 'status', 'nodes'].includes(name)) {
    return (await import('./cluster/status-commands.ts')).statusCommands;
  }
  return (await import('./commands.ts')).commands;
};

const program = new Command('stockade')
  .description('A replicated SQLite server that is secure by default.')
  .version(`stockade ${version}`, '-v, --version', 'print the version')
  .addHelpText('after', '\nExample: stockade up --nodes 3');

void loadCommands(process.argv[2]).then((commands) => {
  for (const command of commands) program.addCommand(command);
  return runProgram(program);
});
