// A consumer of changes that mirrors the application's table, as docs/guides/change-capture.md
// says. It is away during each step, and then resumes at any voter.
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import type { SinkMessage } from '#test/cluster/cdc/sink.ts';
import { eventually } from '#test/harness/wait.ts';
import type { ChangesPosition, Client } from './client.ts';
import type { Machine } from './machine.ts';

const changesGoneStatus = 410;

export class Consumer {
  #ids = new Set<number>();
  #position: ChangesPosition | undefined;

  /** Follows the changes up to an entry that `voter` has applied. Returns the mirror's rows. */
  async catchUp(client: Client, voter: Machine, index: number): Promise<readonly number[]> {
    const stream = await client.openChanges(voter, this.#position);
    using cleanUp = new DisposableStack();
    cleanUp.defer(() => stream.destroy());
    if (stream.statusCode === changesGoneStatus && this.#position !== undefined) {
      this.#position = undefined;
      return await this.catchUp(client, voter, index);
    }
    assert.equal(stream.statusCode, 200, `${voter.name} refuses the stream of changes`);
    if (this.#position === undefined) await this.#readTable(client, voter);
    for await (const line of createInterface({ input: stream })) {
      if (line === 'event: error') break;
      if (!line.startsWith('data: ')) continue;
      const message = JSON.parse(line.slice('data: '.length)) as SinkMessage;
      assert.equal(message.history, stream.headers['x-stockade-history']);
      for (const { op, old_row_id: oldId, new_row_id: newId } of message.events) {
        if (op === 'GAP') await this.#readTable(client, voter);
        if (typeof oldId === 'number') this.#ids.delete(oldId);
        if (typeof newId === 'number') this.#ids.add(newId);
      }
      this.#position = message;
      if (message.index >= index) return [...this.#ids];
    }
    throw new Error(`the changes of ${voter.name} end before entry ${index}`);
  }

  async #readTable(client: Client, voter: Machine): Promise<void> {
    const read = () => client.query(voter, 'SELECT id FROM t');
    this.#ids = new Set(await eventually('the consumer reads the table', read));
  }
}
