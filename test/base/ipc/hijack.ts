// Plays an attacker inside real child processes, by rewriting what they send to this one.
import type { ChildProcess } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { TestContext } from 'node:test';
import { FrameQueue, FrameSplitter } from '#base/io/frames.ts';
import { MessageCodec } from '#base/ipc/message-codec.ts';

export interface Message {
  readonly id?: number;
  readonly method?: string;
  readonly request?: unknown;
  readonly result?: unknown;
}

/** Returns what to send in place of a message, or undefined to wait for another. */
export type Forgery = (message: Message) => Message | undefined;

const intercept = (child: ChildProcess, forge: (message: Message) => Message): void => {
  const pipe = child.stdio[3];
  if (!pipe) return;
  const codec = new MessageCodec(false);
  const queue = new FrameQueue();
  const splitter = new FrameSplitter({
    acceptsLength: () => true,
    onFrame: (frame) => {
      queue.push(Buffer.from(codec.encode(forge(codec.decode(frame) as Message))));
      return true;
    },
  });
  const emit = pipe.emit.bind(pipe) as (event: string, ...values: unknown[]) => boolean;
  const forgingEmit = (event: string, ...values: unknown[]): boolean => {
    if (event !== 'data') return emit(event, ...values);
    splitter.push(values[0] as Buffer);
    return emit('data', queue.take());
  };
  Object.assign(pipe, { emit: forgingEmit });
};

/**
 * Takes over the children with this title that start from now on. The returned function sends one
 * forgery, and resolves to the process that has sent it.
 */
export const hijack = (t: TestContext, title: string) => {
  const waiting = new Map<Forgery, (child: ChildProcess) => void>();
  const forge = (child: ChildProcess, message: Message): Message => {
    for (const [forgery, resolve] of waiting) {
      const forged = forgery(message);
      if (forged === undefined) continue;
      waiting.delete(forgery);
      resolve(child);
      return forged;
    }
    return message;
  };
  const onChild = (event: unknown): void => {
    const { process: child } = event as { process: ChildProcess };
    child.once('spawn', () => {
      if (child.spawnargs.includes(title)) intercept(child, (message) => forge(child, message));
    });
  };
  subscribe('child_process', onChild);
  t.after(() => unsubscribe('child_process', onChild));
  return (forgery: Forgery) => new Promise<ChildProcess>((sent) => waiting.set(forgery, sent));
};
