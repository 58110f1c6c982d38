// The main program of the process that posts captured changes. It ends when the node lets go of it,
// or is gone: whoever leads next goes on behind what was taken.

import { ChangeReader } from '#db/changes/read-changes.ts';
import { systemEffects } from '#io/effects.ts';
import { Channel } from '#ipc/channel.ts';
import { pipeToParent } from '#ipc/child.ts';
import { exitNow } from '#ipc/exit.ts';
import { frameBytesMax } from '#limits.ts';
import { Sender } from './sender.ts';
import { senderState, startSender } from './sender-rpc.ts';
import { WebhookClient } from './webhook-client.ts';

const givenUp = new AbortController();

const channel = new Channel(pipeToParent(), { frameBytesMax, onClose: () => exitNow(0) });

channel.serve(startSender, ({ directory, node, webhook }, reply) => {
  try {
    const { files, clock } = systemEffects;
    const client = new WebhookClient(webhook, files, () => clock.wallMs());
    let reader: ChangeReader | undefined;
    const opened = (): ChangeReader | undefined => (reader ??= ChangeReader.open(directory, files));
    const sender = new Sender({
      ...{ node, settings: webhook, signal: givenUp.signal },
      highWater: opened()?.highWater() ?? 0,
      read: (after, bytesMax) => opened()?.read({ after, bytesMax }),
      post: (body) => client.post(body),
      wait: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
      onState: (state) => {
        channel.notify(senderState, state);
      },
    });
    reply({ error: '' });
    // Whatever breaks it ends the process: the node says so and starts another one.
    void sender.run();
  } catch (error) {
    reply({ error: error instanceof Error ? error.message : String(error) });
  }
});
