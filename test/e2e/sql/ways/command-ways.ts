// Loads and the shell. The commands run in this process, because starting one costs more than all
// that it does here.
import { restoreInSteps } from '#cli/backups/restore-in-steps.ts';
import type { ApiClient } from '#cli/client/api-client.ts';
import { loadFile } from '#cli/client/transfer.ts';
import { ShellSession } from '#cli/shell/session.ts';
import { StreamConnection } from '#cli/shell/stream-connection.ts';
import { asCommand } from '#test/cli/scripts/target.ts';
import { oneByOne, type Trait, textOf, type Way } from './way.ts';

class RecordedSession extends ShellSession {
  output = '';

  override async write(text: string | Buffer): Promise<void> {
    this.output += text.toString();
  }
}

const shell: Way['run'] = async ({ apiClient: client }, script) => {
  const session = new RecordedSession({
    runDotCommand: () => Promise.reject(new Error('a script has no dot commands')),
    client,
    connection: new StreamConnection(client, true),
    isInteractive: false,
    format: { style: 'sqlite3', mode: 'list' },
    level: 'weak',
  });
  session.state.bail = false;
  const { hasFailed, text } = await oneByOne(script, async (statement) => {
    const { failures } = session;
    const error = await asCommand(async () => {
      await session.addLine(textOf([statement]));
      if (session.failures > failures) throw new Error('the shell has failed');
    });
    return { hasFailed: error !== undefined, text: error ?? '' };
  });
  await asCommand(() => session.close());
  return { hasFailed, text: text + session.output };
};

const restore = (name: string, work: (client: ApiClient, file: string) => Promise<void>): Way => ({
  name,
  traits: ['load', 'no rows', 'atomic'],
  run: async (entrance, script) => {
    const file = entrance.fileWith(textOf(script));
    const error = await asCommand(() => work(entrance.apiClient, file));
    return { hasFailed: error !== undefined, text: error ?? '' };
  },
});

const load = (path: string, ...traits: readonly Trait[]): Way => ({
  name: path,
  traits: ['load', 'no rows', ...traits],
  run: (entrance, script) => entrance.send(path, textOf(script)),
});

export const commandWays: readonly Way[] = [
  { name: 'stockade shell', traits: ['shell'], run: shell },
  restore('stockade restore', loadFile),
  restore('stockade restore --in-steps', (client, file) => restoreInSteps(client, file, undefined)),
  load('/db/load'),
  load('/db/load?plan=copy', 'atomic'),
];
