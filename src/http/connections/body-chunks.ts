// Makes a request body take memory by its size, however finely the client divides it. Node creates
// a buffer of about 200 bytes for each TLS record of a body, whose chunks it joins.
import { IncomingMessage } from 'node:http';
import { chunkBytesMin, smallChunkAllowance } from '#http/limits.ts';
import { rejectConnection } from '#http/plugins/errors.ts';
import { type InputBudgets, inputCostUs } from './input-budget.ts';

/** Smaller chunks are copied into blocks. */
const separateBytesMin = 256;
const blockBytes = 2048;

const tinyChunksMessage = 'The body comes in chunks of a few bytes: send larger ones';

/** The class for the HTTP server's option `IncomingMessage`. Node passes each buffer to `push`. */
export const chunkJoiningRequest = (budgets: InputBudgets): typeof IncomingMessage =>
  class extends IncomingMessage {
    #chunkCount = 0;
    #bodyBytes = 0;
    #isRefused = false;
    #block: Buffer | undefined;
    #filledBytes = 0;

    override push(chunk: Buffer | null): boolean {
      if (chunk !== null) this.#count(chunk);
      if (this.#isRefused) return false;
      if (chunk === null || this.#filledBytes + chunk.length > blockBytes) this.#pushBlock();
      // Most bodies have one chunk, which is not worth a copy.
      if (chunk === null || this.#chunkCount === 1) return super.push(chunk);
      if (this.#block === undefined && chunk.length >= separateBytesMin) return super.push(chunk);
      this.#block ??= Buffer.allocUnsafeSlow(blockBytes);
      this.#filledBytes += chunk.copy(this.#block, this.#filledBytes);
      return this.readableLength < this.readableHighWaterMark;
    }

    #count({ length }: Buffer): void {
      budgets.spend(this.socket, inputCostUs.bodyChunk);
      this.#chunkCount += 1;
      this.#bodyBytes += length;
      if (this.#chunkCount <= smallChunkAllowance + this.#bodyBytes / chunkBytesMin) return;
      if (this.#isRefused || this.headers['transfer-encoding'] === undefined) return;
      this.#isRefused = true;
      rejectConnection(this.socket, 400, tinyChunksMessage);
    }

    #pushBlock(): void {
      if (this.#block === undefined) return;
      super.push(this.#block.subarray(0, this.#filledBytes));
      this.#block = undefined;
      this.#filledBytes = 0;
    }
  };
