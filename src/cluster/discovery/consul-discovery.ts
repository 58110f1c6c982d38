// Discovery through Consul's key-value store. Each node registers its address under a session, so
// the key is deleted when the node stops renewing it. An expired session is recreated.
import {
  bootstrapKey,
  type Discovery,
  fromBase64,
  nodeKey,
  nodesPrefix,
  type Registration,
  registrationTtlSeconds,
  resolveTarget,
  targetsMax,
  valueAt,
} from './discovery.ts';
import {
  describeResponse,
  requestStore,
  type StoreAccess,
  type StoreRequest,
} from './json-request.ts';

export interface ConsulSettings extends Registration {
  readonly access: StoreAccess;
  /** The ACL token, or empty to send none. */
  readonly token: string;
  /** Empty for the agent's datacenter. */
  readonly datacenter: string;
}

/** Connects and registers on the first lookup. */
export class ConsulDiscovery implements Discovery {
  readonly #settings: ConsulSettings;
  #session = '';

  constructor(settings: ConsulSettings) {
    this.#settings = settings;
  }

  async targets(): ReturnType<Discovery['targets']> {
    await this.#register();
    const { status, text } = await this.#send(
      'GET',
      `/v1/kv/${encodeKeyPath(nodesPrefix(this.#settings))}`,
      { recurse: 'true', consistent: '' },
    );
    if (status === 404) return [];
    const values: unknown = JSON.parse(text);
    if (!Array.isArray(values)) throw new Error('Consul did not return a list of keys');
    return Promise.all(
      values.slice(0, targetsMax).map((kv) => resolveTarget(fromBase64(valueAt(kv, 'Value')))),
    );
  }

  async claim(proposal: string): Promise<string> {
    const path = `/v1/kv/${encodeKeyPath(bootstrapKey(this.#settings))}`;
    // cas=0 writes the key only if it does not exist.
    const put = await this.#send('PUT', path, { cas: '0' }, proposal);
    if (put.text.trim() === 'true') return proposal;
    const { text } = await this.#send('GET', path, { consistent: '' });
    return fromBase64(valueAt(JSON.parse(text), 0, 'Value'));
  }

  async close(): Promise<void> {
    if (this.#session !== '') await this.#send('PUT', `/v1/session/destroy/${this.#session}`, {});
  }

  async #register(): Promise<void> {
    if (this.#session !== '') {
      const renewResponse = await this.#send('PUT', `/v1/session/renew/${this.#session}`, {});
      if (renewResponse.status === 200) return;
      this.#session = '';
    }
    const { name, address } = this.#settings;
    const createResponse = await this.#send(
      'PUT',
      '/v1/session/create',
      {},
      JSON.stringify({
        Name: `stockade ${name}`,
        TTL: `${registrationTtlSeconds}s`,
        Behavior: 'delete',
        LockDelay: '0s',
      }),
    );
    const session = valueAt(JSON.parse(createResponse.text), 'ID');
    if (typeof session !== 'string') throw new Error('Consul did not return a session ID');
    const path = `/v1/kv/${encodeKeyPath(nodeKey(this.#settings))}`;
    const acquireResponse = await this.#send('PUT', path, { acquire: session }, address);
    // The key is held by another node, or by this node's previous session until that expires.
    if (acquireResponse.text.trim() !== 'true') {
      await this.#send('PUT', `/v1/session/destroy/${session}`, {});
      return;
    }
    this.#session = session;
  }

  async #send(
    method: StoreRequest['method'],
    path: string,
    query: Readonly<Record<string, string>>,
    body?: string,
  ): ReturnType<typeof requestStore> {
    const { access, token, datacenter } = this.#settings;
    const parameters = new URLSearchParams(
      datacenter === '' ? query : { ...query, dc: datacenter },
    );
    const response = await requestStore(access, {
      method,
      path: parameters.size === 0 ? path : `${path}?${parameters.toString()}`,
      headers: token === '' ? {} : { 'x-consul-token': token },
      ...(body === undefined ? {} : { body }),
    });
    const isNotFound = response.status === 404;
    if (response.status === 200 || isNotFound) return response;
    throw new Error(`Consul rejected ${path}: ${describeResponse(response)}`);
  }
}

const encodeKeyPath = (key: string): string => key.split('/').map(encodeURIComponent).join('/');
