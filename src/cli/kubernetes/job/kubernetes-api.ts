// The few calls that a job makes to the Kubernetes API, as its service account.
import * as Type from 'typebox';
import { print } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { readText } from '#certs-tool/files.ts';
import { ApiClient, type ApiRequest } from '#cli/client/api-client.ts';
import type { Release } from '#cli/kubernetes/release.ts';
import { formatAddress } from '#config/config.ts';
import { processEnvironment } from '#config/process-environment.ts';

/** The decoded content of a Secret, by key. */
export type SecretTexts = Readonly<Record<string, string>>;

/** The Secrets of a namespace. */
export interface Secrets {
  read(name: string): Promise<SecretTexts | undefined>;
  /** Sets some keys. Rejects if the Secret was created or changed by others since `read`. */
  write(name: string, texts: SecretTexts): Promise<void>;
}

const account = '/var/run/secrets/kubernetes.io/serviceaccount';
const timeoutMs = 30_000;

const textsByKey = Type.Record(Type.String(), Type.String(), { default: {} });

/** Its other fields are sent back unchanged, including the version that detects a conflict. */
const secretSchema = Type.Object({
  metadata: Type.Object({ labels: textsByKey }),
  data: textsByKey,
});

const recode = (texts: SecretTexts, from: BufferEncoding, to: BufferEncoding): SecretTexts =>
  Object.fromEntries(
    Object.entries(texts).map(([key, text]) => [key, Buffer.from(text, from).toString(to)]),
  );

export class KubernetesApi implements Secrets, Disposable {
  readonly #release: Release;
  readonly #client: ApiClient;
  readonly #lastRead = new Map<string, Type.Static<typeof secretSchema>>();

  constructor(release: Release) {
    const { KUBERNETES_SERVICE_HOST: host = '', KUBERNETES_SERVICE_PORT: port } =
      processEnvironment();
    this.#release = release;
    this.#client = new ApiClient({
      ca: readText(`${account}/ca.crt`),
      url: new URL(`https://${formatAddress({ host, port: Number(port) })}`),
      authorization: `Bearer ${readText(`${account}/token`)}`,
      certificate: undefined,
      credentialsHint: '',
    });
  }

  async read(name: string): Promise<SecretTexts | undefined> {
    const text = await this.#request({ method: 'GET', path: `secrets/${name}` });
    return text === undefined ? undefined : recode(this.#remember(name, text), 'base64', 'utf8');
  }

  async write(name: string, texts: SecretTexts): Promise<void> {
    const old = this.#lastRead.get(name);
    const data = { ...old?.data, ...recode(texts, 'utf8', 'base64') };
    if (old && Object.keys(data).every((key) => data[key] === old.data[key])) return;
    // Not app.kubernetes.io/instance, by which Argo CD finds objects to prune.
    const labels = { ...old?.metadata.labels, 'stockade/cluster': this.#release.name };
    const body = JSON.stringify({ ...old, metadata: { ...old?.metadata, name, labels }, data });
    const text = await this.#request(
      old === undefined
        ? { method: 'POST', path: 'secrets', body }
        : { method: 'PUT', path: `secrets/${name}`, body },
    );
    this.#remember(name, text ?? '');
    print(`${old === undefined ? 'created' : 'updated'} the Secret ${name}`);
  }

  /** Whether the pod of this name has a PersistentVolumeClaim. */
  async hasVolume(pod: string): Promise<boolean> {
    const path = `persistentvolumeclaims/data-${pod}`;
    return (await this.#request({ method: 'GET', path })) !== undefined;
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }

  #remember(name: string, text: string): SecretTexts {
    const refusal = () => new CodedError('config_invalid', `the Secret ${name} cannot be parsed`);
    const { value } = parseJsonFile(secretSchema, text, refusal);
    this.#lastRead.set(name, value);
    return value.data;
  }

  /** Resolves to the body of the response, or to undefined if a GET finds no object. */
  async #request(request: ApiRequest): Promise<string | undefined> {
    const path = `/api/v1/namespaces/${this.#release.namespace}/${request.path}`;
    try {
      return await this.#client.request({ ...request, path, timeoutMs });
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      if (request.method === 'GET' && error.code === 'not_found') return undefined;
      throw new CodedError(error.code, `${request.method} ${path} failed: ${error.message}`, {
        hint: 'Check that this job may use the Kubernetes API, and run it again.',
      });
    }
  }
}
