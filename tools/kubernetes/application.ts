// The pod that writes during all scenarios, and the check that its acknowledged writes exist.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type Operator, say, waitUntil } from './operator.ts';

interface Write {
  readonly id: number;
  /** By the pod's clock. */
  readonly atMs: number;
  readonly error?: string;
}

/** What the guide calls the last seconds of writes. */
const lossMsMax = 5000;

const writerPod = (image: string) => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'writer' },
  spec: {
    restartPolicy: 'Never',
    activeDeadlineSeconds: 3 * 3600,
    terminationGracePeriodSeconds: 1,
    securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
    containers: [
      {
        name: 'writer',
        image,
        command: ['/opt/stockade/runtime/bin/node', '--input-type=module', '--eval'],
        args: [readFileSync(new URL('writer-main.mjs', import.meta.url), 'utf8')],
        securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
        // Without a request, a busy machine would starve it until its connections time out.
        resources: { requests: { cpu: '250m' } },
        volumeMounts: [{ name: 'stockade', mountPath: '/stockade' }],
      },
    ],
    volumes: [{ name: 'stockade', secret: { secretName: 'stockade-app' } }],
  },
});

export class Application {
  /** They fail the run at its end, because the cluster is still fit for the other scenarios. */
  readonly unexpectedFailures: Write[] = [];
  readonly #operator: Operator;
  /** The IDs of the writes that a disaster was allowed to lose. */
  readonly #mayBeLost = new Set<number>();
  #checkedCount = 0;

  constructor(operator: Operator) {
    this.#operator = operator;
  }

  async start(image: string): Promise<void> {
    await this.#sql('CREATE TABLE writes (id INTEGER PRIMARY KEY)');
    await this.#operator.read('kubectl create -f -', JSON.stringify(writerPod(image)));
    await waitUntil('the application has started', () => this.#writes());
  }

  /** Call it between a disaster and the recovery. */
  async allowLossOfLastWrites(): Promise<void> {
    const acknowledged = (await this.#writes()).filter(({ error }) => error === undefined);
    const endMs = acknowledged.at(-1)?.atMs ?? 0;
    for (const { id, atMs } of acknowledged) if (atMs > endMs - lossMsMax) this.#mayBeLost.add(id);
  }

  /** Asserts that writes succeed and that none is lost. Describes those since the last call. */
  async verify(mayFail: boolean): Promise<string> {
    let writes = await this.#writes();
    const { length } = writes;
    await waitUntil('20 further writes in a row have succeeded', async () => {
      writes = await this.#writes();
      assert.ok(writes.length >= length + 20);
      assert.equal(
        writes.slice(-20).find(({ error }) => error !== undefined),
        undefined,
      );
    });
    const stored = new Set((await this.#sql('SELECT id FROM writes')).match(/\d+/g)?.map(Number));
    const isLost = ({ id, error }: Write): boolean => error === undefined && !stored.has(id);
    assert.deepEqual(
      writes.filter((write) => isLost(write) && !this.#mayBeLost.has(write.id)),
      [],
    );
    const recent = writes.slice(this.#checkedCount);
    this.#checkedCount = writes.length;
    const failed = recent.filter(({ error }) => error !== undefined);
    if (!mayFail && failed.length > 0) {
      this.unexpectedFailures.push(...failed);
      say(`  NO REQUEST SHOULD HAVE FAILED: ${JSON.stringify(failed)}`);
    }
    return `${recent.length} writes, ${failed.length} failed, ${recent.filter(isLost).length} lost`;
  }

  async #writes(): Promise<readonly Write[]> {
    const lines = (await this.#operator.read('kubectl logs writer')).split('\n');
    return lines.map((line) => JSON.parse(line) as Write);
  }

  async #sql(statement: string): Promise<string> {
    return this.#operator.read(
      `kubectl exec -i stockade-0 -- stockade shell --user admin --password-file - '${statement}'`,
      await this.#operator.secret('stockade-admin', 'password'),
    );
  }
}
