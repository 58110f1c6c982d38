// Discovery through the JSON gateway of etcd 3.4 or later. Each node registers its address under a
// lease. An expired lease is replaced.
import {
  bootstrapKey,
  type Discovery,
  fromBase64,
  listAt,
  nodeKey,
  nodesPrefix,
  type Registration,
  registrationTtlSeconds,
  resolveTarget,
  targetsMax,
  toBase64,
  valueAt,
} from './discovery.ts';
import { describeResponse, requestStore, type StoreAccess } from './json-request.ts';

export interface EtcdSettings extends Registration {
  readonly access: StoreAccess;
  readonly user: string;
  /** Empty if etcd does not require authentication. */
  readonly password: string;
}

/** The first key after all keys with the prefix. */
const rangeEndOf = (prefix: string): string =>
  `${prefix.slice(0, -1)}${String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1)}`;

/** Connects and registers on the first lookup. */
export class EtcdDiscovery implements Discovery {
  readonly #settings: EtcdSettings;
  #token = '';
  #lease = '';

  constructor(settings: EtcdSettings) {
    this.#settings = settings;
  }

  async targets(): ReturnType<Discovery['targets']> {
    await this.#register();
    const prefix = nodesPrefix(this.#settings);
    const range = await this.#request('/v3/kv/range', {
      key: toBase64(prefix),
      range_end: toBase64(rangeEndOf(prefix)),
      limit: targetsMax,
    });
    return Promise.all(
      listAt(range, 'kvs').map((kv) => resolveTarget(fromBase64(valueAt(kv, 'value')))),
    );
  }

  async claim(proposal: string): Promise<string> {
    const key = toBase64(bootstrapKey(this.#settings));
    // A missing key has create_revision 0, so this writes only if the key does not exist.
    const response = await this.#request('/v3/kv/txn', {
      compare: [{ key, target: 'CREATE', result: 'EQUAL', create_revision: '0' }],
      success: [{ request_put: { key, value: toBase64(proposal) } }],
      failure: [{ request_range: { key } }],
    });
    if (valueAt(response, 'succeeded') === true) return proposal;
    return fromBase64(valueAt(response, 'responses', 0, 'response_range', 'kvs', 0, 'value'));
  }

  async close(): Promise<void> {
    if (this.#lease !== '') await this.#request('/v3/lease/revoke', { ID: this.#lease });
  }

  async #register(): Promise<void> {
    if (this.#lease !== '') {
      const keepalive = await this.#request('/v3/lease/keepalive', { ID: this.#lease });
      if (Number(valueAt(keepalive, 'result', 'TTL') ?? 0) > 0) return;
    }
    const grant = await this.#request('/v3/lease/grant', { TTL: registrationTtlSeconds });
    const lease = valueAt(grant, 'ID');
    if (typeof lease !== 'string') throw new Error('etcd did not return a lease ID');
    const { address } = this.#settings;
    const key = toBase64(nodeKey(this.#settings));
    await this.#request('/v3/kv/put', { key, value: toBase64(address), lease });
    this.#lease = lease;
  }

  /**
   * Sends a request, and after any error once more with a new token. The status and the text for a
   * token that has expired, or predates a change of a role, depend on the version of etcd.
   */
  async #request(path: string, body: Record<string, unknown>): Promise<unknown> {
    const hadToken = this.#token !== '';
    if (this.#settings.user !== '' && !hadToken) await this.#authenticate();
    const response = await this.#send(path, body);
    if (response.status === 200) return JSON.parse(response.text);
    if (!hadToken) throw new Error(`etcd rejected ${path}: ${describeResponse(response)}`);
    this.#token = '';
    return this.#request(path, body);
  }

  async #authenticate(): Promise<void> {
    const { user, password } = this.#settings;
    const response = await this.#send('/v3/auth/authenticate', { name: user, password });
    const token = response.status === 200 ? valueAt(JSON.parse(response.text), 'token') : undefined;
    if (typeof token !== 'string') {
      // A response that is not an error could hold a token under another name.
      const reason = response.status === 200 ? 'it sent no token' : describeResponse(response);
      throw new Error(`etcd authentication failed for user ${user}: ${reason}`);
    }
    this.#token = token;
  }

  #send(path: string, body: Record<string, unknown>): ReturnType<typeof requestStore> {
    const headers = this.#token === '' ? {} : { authorization: this.#token };
    const { access } = this.#settings;
    return requestStore(access, { method: 'POST', path, headers, body: JSON.stringify(body) });
  }
}
