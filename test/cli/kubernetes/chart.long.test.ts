// Lints the Helm chart, and checks what it renders with the parsers that will read it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { loadAll } from 'js-yaml';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { paths } from '#cli/kubernetes/paths.ts';
import { copyOwnFiles } from '#cli/kubernetes/pod/sidecar.ts';
import { parsePodConfigs } from '#cli/kubernetes/pod-config.ts';
import { parseRelease } from '#cli/kubernetes/release.ts';
import { listAt, valueAt } from '#cluster/discovery/discovery.ts';
import { temporaryDirectory } from '#test/certs-tool/fixture.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';

const chart = join(import.meta.dirname, '../../../config/helm/stockade');
const needsHelm = requires('helm');

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string; readonly namespace: string };
  readonly spec: unknown;
  readonly data?: Readonly<Record<string, string>>;
}

const helm = (parameters: readonly string[], values: object): string =>
  execFileSync('helm', [...parameters, chart, '--values', '-'], {
    input: JSON.stringify({
      image: { repository: 'stockade' },
      backups: { none: true },
      ...values,
    }),
    encoding: 'utf8',
    stdio: 'pipe',
  });

const render = (values: object, name = 'stockade', namespace = 'shop') => {
  const all = loadAll(helm(['template', '--namespace', namespace, name], values)).filter(
    Boolean,
  ) as Manifest[];
  const first = (kind: string) => all.find((one) => one.kind === kind) ?? assert.fail(kind);
  const release = parseRelease(first('ConfigMap').data?.['release.json'] ?? '');
  return { all, first, release };
};

const everything = {
  voters: 5,
  readReplicas: 2,
  settings: { db: { quotaBytes: 2 ** 33, foreignKeys: true }, 'http.limits.bodyBytes': '16MiB' },
  backups: {
    store: { type: 's3', endpoint: 'https://store.example.com:9000', bucket: 'backups' },
    credentialsSecret: 'store',
  },
  monitoring: { podMonitor: true, prometheusRule: true, labels: { release: 'prometheus' } },
  networkPolicy: { clients: [{ podSelector: {} }] },
};

test('the chart passes helm lint, and renders no Secret and nothing random', needsHelm, () => {
  for (const values of [
    {},
    everything,
    { certificates: { supplied: true }, users: { app: null } },
  ]) {
    helm(['lint', '--strict'], values);
    const { all } = render(values);
    assert.deepEqual(render(values).all, all);
    assert.ok(all.every(({ kind }) => kind !== 'Secret'));
  }
});

test('an install needs a store or a refusal, and an upgrade asks nothing', needsHelm, () => {
  const undecided = { backups: {} };
  assert.throws(() => render(undecided), /Set backups.store, or decline with backups.none=true/);
  assert.equal(helm(['template', '--is-upgrade'], undecided), helm(['template'], {}));
  assert.deepEqual(render({}).release.backups, {});
  // An upgrade that adds a store reuses the values of the install.
  const added = render({ backups: { ...everything.backups, none: true } });
  assert.deepEqual(added.release.backups, render(everything).release.backups);
});

test("a load balancer can keep and limit its clients' addresses", needsHelm, () => {
  const service = {
    type: 'LoadBalancer',
    externalTrafficPolicy: 'Local',
    loadBalancerSourceRanges: ['10.0.0.0/8', 'fd00::/8'],
  };
  const settings = {
    cdc: { enabled: true, endpoint: 'https://receiver-of-all-changes.example/changes' },
  };
  const { all } = render({ service, settings, readReplicas: 1 });
  const balancers = all.filter(({ spec }) => JSON.stringify(spec ?? {}).includes('LoadBalancer'));
  assert.partialDeepStrictEqual(balancers, [{ spec: service }, { spec: service }]);
  assert.doesNotMatch(JSON.stringify(render({}).all), /externalTrafficPolicy/);
});

test('mistakes in the values are refused, by the schema or by the hook', needsHelm, () => {
  const mistakes: [object, RegExp][] = [
    [{ image: {} }, /image.repository/],
    [{ service: { loadBalancerSourceRanges: ['10.0.0.0/8'] } }, /needs service.type/],
    [{ settings: { cdc: { endpoint: 'https://a.example/?token=x' } } }, /STOCKADE_CDC_ENDPOINT/],
    [{ settings: { 'cdc.endpoint': `https://a.example/hook/${'x'.repeat(24)}` } }, /ConfigMap/],
    [{ voters: 2 }, /voters/],
    [{ replicas: 5 }, /replicas/],
    [{ certificates: { lifetime: '1m' } }, /lifetime/],
    [{ users: { authority: { perms: [] } } }, /authority/],
    [
      { backups: { store: { ...everything.backups.store, secretAccessKey: 'x' } } },
      /secretAccessKey/,
    ],
    [{ settings: { db: { foreignKey: true } } }, /no setting db.foreignKey/],
    [{ settings: { 'cluster.bootstrapExpect': 1 } }, /sets cluster.bootstrapExpect itself/],
  ];
  for (const [values, error] of mistakes)
    assert.throws(() => parsePodConfigs(render(values).release), error);
});

test('the settings and the store file are valid, and the store can be reached', needsHelm, (t) => {
  const { release, first } = render(everything);
  const configs = parsePodConfigs(release);
  assert.partialDeepStrictEqual(configs[4], {
    db: everything.settings.db,
    http: { limits: { bodyBytes: 2 ** 24 } },
    peer: { advertise: { host: 'stockade-4.stockade-peers.shop.svc.cluster.local' } },
    cluster: { bootstrapExpect: 5 },
    backup: { auto: { rebuild: true, store: join(dirname(paths.release), 'store.json') } },
  });
  assert.partialDeepStrictEqual(configs[6], { backup: { auto: { store: undefined } } });
  const path = join(temporaryDirectory(t), 'store.json');
  writeFileSync(path, first('ConfigMap').data?.['store.json'] ?? '', { mode: 0o600 });
  assert.equal(readStoreSettings(path, systemFiles).kind, 's3');
  const nodes = { podSelector: { matchLabels: { 'stockade/cluster': 'stockade' } } };
  assert.partialDeepStrictEqual(first('NetworkPolicy').spec, {
    ingress: [{ ports: [{ port: 4002 }], from: [nodes] }],
    egress: [{ ports: [{ port: 9000 }] }],
  });
});

test('every release name gives valid and distinct names, in any namespace', needsHelm, () => {
  const names = ['db', '1', 'true', 'a.b', 'a-b', 'x'.repeat(53), `${'x'.repeat(52)}y`];
  const prefixes = names.map((name) => {
    const { all, release } = render(everything, name, '2027');
    parsePodConfigs(release);
    for (const { kind, metadata } of all) {
      assert.match(metadata.name, /^[a-z][a-z0-9-]*[a-z0-9]$/);
      assert.ok(metadata.name.length <= (kind === 'Job' ? 63 : 52), metadata.name);
      assert.equal(metadata.namespace, '2027');
    }
    return release.name;
  });
  assert.equal(new Set(prefixes).size, names.length);
});

test('all pods are restricted', needsHelm, () => {
  const pods = render(everything).all.flatMap(
    ({ spec }) => valueAt(valueAt(spec, 'jobTemplate', 'spec') ?? spec, 'template', 'spec') ?? [],
  );
  assert.equal(pods.length, 4);
  for (const pod of pods) {
    assert.partialDeepStrictEqual(pod, {
      securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
    });
    for (const container of listAt(pod, 'containers')) {
      assert.deepEqual(valueAt(container, 'securityContext'), {
        allowPrivilegeEscalation: false,
        readOnlyRootFilesystem: true,
        capabilities: { drop: ['ALL'] },
      });
    }
  }
});

test("a node's container gets its renewed keys, and no other node's or CA's", needsHelm, (t) => {
  const pod = valueAt(render({}).first('StatefulSet').spec, 'template', 'spec');
  assert.equal(valueAt(pod, 'automountServiceAccountToken'), false);
  assert.doesNotMatch(JSON.stringify(pod), /subPath|shareProcessNamespace|-authority|-admin/);
  const mounted = listAt(pod, 'containers', 0, 'volumeMounts').map((one) => valueAt(one, 'name'));
  const volumes = listAt(pod, 'volumes');
  const hidden = volumes.filter((one) => !mounted.includes(valueAt(one, 'name')));
  assert.deepEqual(
    volumes.filter((one) => JSON.stringify(one).includes('-peer')),
    hidden,
  );

  const [from, to] = [temporaryDirectory(t), temporaryDirectory(t)];
  for (const version of [1, 2]) {
    for (const source of listAt(hidden[0], 'projected', 'sources')) {
      const { name, items } = valueAt(source, 'secret') as {
        name: string;
        items: { key: string; path: string }[];
      };
      for (const { key, path } of items)
        writeFileSync(join(from, path), `${name} ${key} ${version}`);
    }
    copyOwnFiles('stockade-8', from, to);
    assert.deepEqual(
      readdirSync(to).map((name) => readFileSync(join(to, name), 'utf8')),
      ['https', '8-peer'].flatMap((name) =>
        ['ca.crt', 'tls.crt', 'tls.key'].map((key) => `stockade-${name} ${key} ${version}`),
      ),
    );
  }
});

test('new settings restart the pods, and more voters raise the budget instead', needsHelm, () => {
  const template = (values: object) =>
    valueAt(render(values).first('StatefulSet').spec, 'template');
  assert.notDeepEqual(template({ settings: everything.settings }), template({}));
  assert.deepEqual(template({ voters: 5 }), template({}));
  assert.equal(valueAt(render({ voters: 5 }).first('PodDisruptionBudget').spec, 'minAvailable'), 4);
});

test(
  'alerts fire for an alarm, missing pods and a stopped CronJob',
  requires('helm', 'promtool'),
  (t) => {
    const node = 'namespace="shop", stockade_cluster="stockade"';
    const cronJob = 'namespace="shop", cronjob="stockade-renew"';
    const firing = (time: string, value: number) => ({
      expr: 'count(ALERTS{alertstate="firing"}) or vector(0)',
      eval_time: time,
      exp_samples: [{ labels: '{}', value }],
    });
    const pods = (name: string, isVoter: number, ready: string) => [
      { series: `stockade_node_ready{${node}, pod="${name}"}`, values: ready },
      { series: `stockade_raft_voter{${node}, pod="${name}"}`, values: `${isVoter}x240` },
    ];
    const withoutReadReplica = {
      interval: '1m',
      input_series: [...pods('voters', 1, '5x240'), ...pods('replicas', 0, '1x240')],
      promql_expr_test: [
        {
          expr: 'count by (severity) (ALERTS{alertstate="firing"})',
          eval_time: '1h',
          exp_samples: [{ labels: '{severity="ticket"}', value: 1 }],
        },
      ],
    };
    const healthyForFourHours = {
      interval: '1m',
      input_series: [
        ...pods('voters', 1, '5x240'),
        ...pods('replicas', 0, '2x240'),
        { series: `stockade_alarm{${node}, alarm="token_expiring"}`, values: '0x240 1x240' },
        {
          series: `kube_cronjob_status_last_successful_time{${cronJob}}`,
          values: '0+60x240 14400x240',
        },
      ],
      promql_expr_test: [firing('4h', 0), firing('5h', 3), firing('8h', 4)],
    };
    const cwd = temporaryDirectory(t);
    writeFileSync(
      join(cwd, 'rules'),
      JSON.stringify(render(everything).first('PrometheusRule').spec),
    );
    writeFileSync(
      join(cwd, 'tests'),
      JSON.stringify({ rule_files: ['rules'], tests: [healthyForFourHours, withoutReadReplica] }),
    );
    execFileSync('promtool', ['test', 'rules', 'tests'], { cwd });
  },
);
