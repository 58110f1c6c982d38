// Requests that Node's HTTP reads and fastify finds the route for. Plain ones (plain/) need
// neither, and to load fastify is half of the work of a front's start: it is done for the first
// request that needs it, or when the front has listened for a while.
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { watchChunks } from './chunk-crumbs.ts';
import { routerAfterMs } from './front-limits.ts';
import { refuseCrumbs } from './https-server.ts';
import type { Intake } from './intake.ts';
import { PipelinedLimit } from './pipelined-limit.ts';
import type { Router } from './router.ts';

/** See the head of this file. */
export class RoutedRequests {
  readonly #load: () => Promise<Router>;
  readonly #pipelined = new PipelinedLimit();
  #loading: Promise<void> | undefined;
  #router: Router | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** From now on takes the requests of `server`. */
  constructor(server: Server, bodyBytesMax: number, intake: Intake) {
    this.#load = async () => {
      const { openRouter } = await import('./router.ts');
      return openRouter(server, bodyBytesMax, intake);
    };
    server.on('request', (request, response) => this.#take(request, response));
  }

  /** Soon, if nobody asks before. */
  prepare(): void {
    this.#timer = setTimeout(() => void this.#ready(), routerAfterMs).unref();
  }

  async close(): Promise<void> {
    clearTimeout(this.#timer);
    await this.#loading;
    await this.#router?.close();
  }

  /** One that cannot be loaded ends the process: half of this program is missing. */
  #ready(): Promise<void> {
    this.#loading ??= this.#load().then((router) => {
      this.#router = router;
    });
    return this.#loading;
  }

  #take(request: IncomingMessage, response: ServerResponse): void {
    watchChunks(request, () => refuseCrumbs(request.socket));
    this.#pipelined.take(request.socket, () => this.#route(request, response));
  }

  #route(request: IncomingMessage, response: ServerResponse): void {
    if (this.#router === undefined) {
      void this.#ready().then(() => this.#router?.handle(request, response));
    } else this.#router.handle(request, response);
  }
}
