// The entry point of `stockade`. The program is imported after the version check, because an old
// Node.js might fail to parse it.
import { enableCodeCache } from '#io/code-cache.ts';
import { exitCodes } from './exit-code.ts';

const oldestNodeMajor = 24;
if (Number.parseInt(process.versions.node, 10) < oldestNodeMajor) {
  process.stderr.write(
    `stockade: this is Node.js ${process.versions.node}, ${oldestNodeMajor} or newer is needed\n`,
  );
  process.exit(exitCodes.configuration);
}
// Without a listener, Node.js would open a debugger port that any local user can reach.
process.on('SIGUSR1', () => undefined);
enableCodeCache();
// Report failure if the event loop drains before the command finishes.
process.exitCode = exitCodes.failed;
void import('./program.ts').then(async ({ runProgram }) => {
  process.exitCode = await runProgram(process.argv.slice(2));
});
