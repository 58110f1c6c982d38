// `npm run test:kubernetes`: runs the commands of docs/guides/kubernetes.md against a real cluster,
// in a new namespace, while an application writes.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, posix, resolve } from 'node:path';
import { Command } from '@commander-js/extra-typings';
import { splitList } from '#base/command-line/parsers.ts';
import { parseYaml } from '#base/io/yaml-text.ts';
import { Application } from './application.ts';
import { Operator, say } from './operator.ts';
import { scenarios, undoMistake, waitForHealth } from './scenarios.ts';

const command = new Command('npm run test:kubernetes --')
  .requiredOption('--kubeconfig <FILE>', 'the cluster, which must provide volumes')
  .requiredOption('--image <REPOSITORY:TAG>', 'an image of this commit that the cluster can run')
  .option(
    '--store <DIR>',
    "for lose-all: the guide's backups.yaml and store.env; the test leaves objects below their prefix",
  )
  .option('--values <FILE>', 'further values for the install, such as a storage class')
  .option('--only <NAMES>', 'the scenarios to run', splitList, Object.keys(scenarios))
  .option('--keep', 'keep the namespace after a failure')
  .showHelpAfterError()
  .parse();
const { kubeconfig, image, store, values, only, keep } = command.opts();
const chosen = only.map((name) => ({
  name,
  ...(scenarios[name] ?? command.error(`there is no scenario ${name}`)),
}));
if (only.includes('lose-all') && store === undefined) command.error('lose-all needs --store');
const [, REPOSITORY = '', TAG = ''] =
  /^(.+?):([^/]+)$/.exec(image) ?? command.error('--image needs a tag');

const namespace = `stockade-test-${randomBytes(3).toString('hex')}`;
const operator = new Operator({ REPOSITORY, TAG, GIVEN_KUBECONFIG: resolve(kubeconfig) });
operator.environment['VALUES'] = values && resolve(values);

/** With a prefix of its own, or the release would continue the data of an earlier run. */
const copyStoreFiles = (from: string): void => {
  const file = parseYaml(readFileSync(join(from, 'backups.yaml'), 'utf8')) as {
    backups: { store: { prefix?: string } };
  };
  file.backups.store.prefix = posix.join(file.backups.store.prefix ?? '', namespace);
  writeFileSync(join(operator.directory, 'backups.yaml'), JSON.stringify(file));
  copyFileSync(join(from, 'store.env'), join(operator.directory, 'store.env'));
};

const runScenarios = async (): Promise<void> => {
  const application = new Application(operator);
  await operator.install();
  await waitForHealth(operator);
  await application.start(image);
  say(`finished install: ${await application.verify(false)}`);
  for (const [index, { name, run, mayFail }] of chosen.entries()) {
    say(`${name} (${index + 1} of ${chosen.length})`);
    await run(operator, application);
    await waitForHealth(operator);
    say(`finished ${name}: ${await application.verify(mayFail)}`);
  }
  if (only.includes('lose-all')) await undoMistake(operator);
  assert.deepEqual(application.unexpectedFailures, []);
  await operator.follow('uninstall');
  await operator.follow('purge');
  assert.doesNotMatch(
    await operator.read('kubectl get pvc,secrets,roles -o name'),
    /stockade-(?!store)/,
  );
};

if (store !== undefined) copyStoreFiles(store);
await operator.run(`kubectl --kubeconfig "$GIVEN_KUBECONFIG" config view --minify --flatten > kubeconfig
chmod 600 kubeconfig
kubectl config set-context --current --namespace ${namespace}
kubectl create namespace ${namespace}
kubectl label namespace ${namespace} pod-security.kubernetes.io/enforce=restricted`);
try {
  await runScenarios();
  say('all scenarios have passed');
} catch (error) {
  process.exitCode = 1;
  say(`FAILED: ${error instanceof Error ? error.stack : String(error)}`);
  const describe = 'kubectl get pods; kubectl logs -l stockade/cluster --all-containers --prefix';
  say(await operator.read(describe).catch(String));
}
if (!(keep && process.exitCode === 1))
  await operator.run(`kubectl delete namespace ${namespace} --wait=false`);
rmSync(operator.directory, { recursive: true });
