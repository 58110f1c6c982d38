// The process that posts captured changes. It exits when the node closes its IPC channel. The next
// sender resumes after the high-water mark.

import { ChangeReader } from '#db/changes/read-changes.ts';
import { systemEffects } from '#io/effects.ts';
import { Channel } from '#ipc/channel.ts';
import { pipeToParent } from '#ipc/child.ts';
import { exitNow } from '#ipc/lifecycle.ts';
import { frameBytesMax } from '#limits.ts';
import { Sender } from './sender.ts';
import { senderState, startSender } from './sender-rpc.ts';
import { WebhookClient } from './webhook-client.ts';

const cancellation = new AbortController();

const channel = new Channel(pipeToParent(), { frameBytesMax, onClose: () => exitNow(0) });

channel.serve(startSender, ({ directory, node, webhook }, reply) => {
  try {
    const { files, clock } = systemEffects;
    const client = new WebhookClient(webhook, files, () => clock.wallMs());
    let reader: ChangeReader | undefined;
    const getReader = (): ChangeReader | undefined =>
      (reader ??= ChangeReader.open(directory, files));
    const sender = new Sender({
      node,
      settings: webhook,
      signal: cancellation.signal,
      highWater: getReader()?.highWater() ?? 0,
      read: (after, bytesMax) => getReader()?.read({ after, bytesMax }),
      post: (body) => client.post(body),
      wait: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
      onState: (state) => {
        channel.notify(senderState, state);
      },
    });
    reply({ error: '' });
    // A rejection makes the process exit. The node logs that and starts another.
    void sender.run();
  } catch (error) {
    reply({ error: error instanceof Error ? error.message : String(error) });
  }
});
