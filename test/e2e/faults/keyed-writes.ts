// Writes with an Idempotency-Key, which insert a row into the table `keyed`.
import type { Cluster } from '#test/harness/cluster.ts';
import type { HttpResponse } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

/** Resolves to undefined if there is no response. */
export const sendKeyed = (
  cluster: Cluster,
  at: number,
  id: number,
  text = `w${id}`,
): Promise<HttpResponse | undefined> =>
  cluster
    .request(at, '/db/execute', {
      body: JSON.stringify([['INSERT INTO keyed (id) VALUES (?) RETURNING rowid', text]]),
      headers: { 'idempotency-key': `key-${id}` },
      timeoutMs: 5000,
    })
    .catch(() => undefined);

/** Retries until the outcome is known. */
export const sendUntilResponse = (
  cluster: Cluster,
  at: number,
  id: number,
  text?: string,
): Promise<HttpResponse> =>
  eventually('a response arrives', async () => {
    const response = await sendKeyed(cluster, at, id, text);
    return response?.status === 200 || response?.status === 422 ? response : undefined;
  });
