// Runs published rqlite and libSQL clients unmodified against a follower of a local cluster, and
// published Python software on our own client. They are installed into a temporary directory, which
// needs network access. A client is skipped if its toolchain is missing, and fails if its node does
// not remain a follower. Our JavaScript client runs with each runtime and tool that it supports.
// All run with default settings, and rqlite's clients then again with `compat.rqlite`.
//
//   node tools/clients/run.mjs [FIRST-PORT [CLIENT...]]
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { findNode, root } from '../launcher/find-node.mjs';
import { packClient } from '../package/client-package.mjs';

/** @typedef {[program: string, ...parameters: string[]]} Command */

const here = import.meta.dirname;
const directory = mkdtempSync(join(tmpdir(), 'stockade-clients-'));
const selected = process.argv.slice(3);
const versions = {
  '@mastra/libsql': '1.31.1',
  alembic: '1.21.0',
  'django-libsql-backend': '0.1.3',
  'drizzle-kit': '0.31.11',
  libsql: '0.1.11',
  'libsql-client-go': 'v0.0.0-20260528064733-9d5d30a29a60',
  pyrqlite: '2.2.3',
  'sqlalchemy-rqlite': '2.0',
  goose: 'v3.30.2',
  gorm: 'v1.31.2',
  gorqlite: 'v0.0.0-20261020015727-7224ce2bd419',
  'rqlite-client': '1.0.0',
  celery: '5.7.0',
  dlt: '1.34.0',
  fastapi: '0.170.12',
  'flask-migrate': '4.1.0',
  gunicorn: '27.0.1',
  optuna: '5.1.0',
  pandas: '3.1.2',
  peewee: '4.5.6',
  prefect: '3.10.0',
  wagtail: '8.1.1',
  // These run stockadedb-client.
  node: '26.15.1',
  bun: '1.5.0',
  deno: '2.9.6',
  'nock-14': '14.0.17',
  'nock-15': '15.0.7',
  jest: '30.5.2',
  vitest: '5.1.2',
  esbuild: '0.28.2',
};

const flask = [
  'flask==3.1.3',
  'flask-sqlalchemy==3.1.1',
  `flask-migrate==${versions['flask-migrate']}`,
];
/** The software that runs on `stockadedb`, and what each needs besides. */
const applications = /** @type {const} */ ([
  ['celery', []],
  ['dlt', []],
  ['fastapi', ['sqlmodel==0.0.70', 'uvicorn==0.59.0', 'aiosqlite==0.22.1', 'greenlet==3.5.6']],
  ['flask-migrate', flask],
  ['gunicorn', [...flask, 'gevent==26.9.0', 'packaging==26.4']],
  ['optuna', []],
  ['pandas', []],
  ['peewee', []],
  ['prefect', []],
]);

const node = await findNode();

/** Starts the cluster, and returns the function that stops it. */
const startCluster = async () => {
  const options = ['--data', join(directory, 'cluster'), '--port-base', process.argv[2] ?? '24001'];
  const up = spawn(node, [join(root, 'src/cli/main.ts'), 'up', ...options], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exit = once(up, 'exit');
  await new Promise((resolve, reject) => {
    let output = '';
    up.stdout.on('data', (chunk) => {
      output += chunk;
      if (output.includes('Ctrl-C stops everything')) resolve(undefined);
    });
    up.once('exit', () => reject(new Error(`stockade up exited: ${output}`)));
  });
  return async () => {
    up.kill('SIGINT');
    await exit;
  };
};

let stopCluster = await startCluster();
const cluster = JSON.parse(readFileSync(join(directory, 'cluster/cluster.json'), 'utf8'));
const token = readFileSync(join(directory, 'cluster/application.token'), 'utf8').trim();
const password = readFileSync(cluster.admin.passwordFile, 'utf8').trim();

/**
 * Runs `stockade user`, and returns the secret that it prints.
 *
 * @param {string} line
 */
const user = (line) => {
  const args = ['user', ...line.split(' '), '--data', join(directory, 'cluster')];
  return String(
    execFileSync(node, [join(root, 'src/cli/main.ts'), ...args], { stdio: 'pipe' }),
  ).trim();
};

// After its migrations, each ORM also runs as a user that has only these tables.
const tables = `alchemy_people author book owners pets django_content_type auth_user auth_group
  auth_permission auth_group_permissions auth_user_groups auth_user_user_permissions`
  .split(/\s+/)
  .join();
const rights = `--perms query,execute,transaction --read ${tables} --write ${tables}`;
user(`add inspector --no-password ${rights} --schema`);
const env = {
  ...process.env,
  SSL_CERT_FILE: cluster.ca,
  NODE_EXTRA_CA_CERTS: cluster.ca,
  CLERK_PASSWORD: user(`add clerk --generate ${rights}`),
  CLERK_TOKEN: user('token add clerk'),
  INSPECTOR_TOKEN: user('token add inspector'),
};
/** @type {Record<string, string>} */
const outcomes = {};

const rqliteClients = new Set(['pyrqlite', 'sqlalchemy-rqlite', 'gorqlite', 'rqlite-client']);
const killsLeaders = new Set(['wagtail']);
/** @type {Map<keyof typeof versions, (url: URL) => Command>} */
const rqliteChecks = new Map();

/** @param {string} command */
const isInstalled = (command) =>
  spawnSync(command, ['version'], { stdio: 'ignore' }).error === undefined;

/**
 * A node's role and term.
 *
 * @param {string} url
 */
const fetchRaftStatus = async (url) => {
  const options = { ca: readFileSync(cluster.ca), auth: `admin:${password}`, agent: false };
  const [response] = await once(get(`${url}/status`, options), 'response');
  const status = await json(response);
  return /** @type {{ store: { raft: { state: string, term: number } } }} */ (status).store.raft;
};

/** A current follower, with credentials in its URL. */
const findFollower = async () => {
  for (const { url } of cluster.nodes) {
    const { state, term } = await fetchRaftStatus(url);
    if (state !== 'Follower') continue;
    return { url: Object.assign(new URL(url), { username: 'admin', password }), term };
  }
  throw new Error('no node is a follower');
};

/**
 * Installs a client and runs the command that `check` builds from a follower's URL.
 *
 * @param {keyof typeof versions} name
 * @param {Command[]} installs
 * @param {(url: URL) => Command} check
 */
const checkClient = async (name, installs, check) => {
  if (selected.length > 0 && !selected.includes(name)) return;
  for (const [command, ...args] of installs) {
    // Installers need the system CAs, not the cluster's.
    const { status, stderr } = spawnSync(command, args, { cwd: directory, encoding: 'utf8' });
    if (status === 0) continue;
    outcomes[name] = `failed: ${command} ${args.join(' ')}\n${stderr}`;
    return;
  }
  if (rqliteClients.has(name)) rqliteChecks.set(name, check);
  outcomes[name] = await runCheck(name, check, env);
};

/**
 * Returns the outcome.
 *
 * @param {keyof typeof versions} name
 * @param {(url: URL) => Command} check
 * @param {NodeJS.ProcessEnv} env
 */
const runCheck = async (name, check, env) => {
  const { url, term } = await findFollower();
  const [command, ...args] = check(url);
  const { status } = spawnSync(command, args, { cwd: directory, env, stdio: 'inherit' });
  // Becoming leader would have changed the term.
  if (!killsLeaders.has(name) && (await fetchRaftStatus(url.origin)).term !== term)
    return 'failed: an election interrupted it';
  return status === 0 ? `ok (${versions[name]})` : 'failed: see above';
};

const checkWithRqliteHabits = async () => {
  await stopCluster();
  for (const { config } of cluster.nodes) appendFileSync(config, '\ncompat.rqlite: true\n');
  stopCluster = await startCluster();
  const withHabits = { ...env, COMPAT_RQLITE: 'true' };
  for (const [name, check] of rqliteChecks)
    outcomes[`${name} with compat.rqlite`] = await runCheck(name, check, withHabits);
};

/**
 * Returns the Python of a new environment. `.python-version` lists these versions for pyenv.
 *
 * @param {string} name
 * @param {'3.13' | '3.14'} version
 */
const createEnvironment = (name, version) => {
  const path = join(directory, name);
  spawnSync(`python${version}`, ['-m', 'venv', path], { cwd: here, stdio: 'inherit' });
  return join(path, 'bin/python');
};

const checkPython = async () => {
  // The driver of sqlalchemy-libsql has no build for a later version.
  const python = createEnvironment('venv', '3.13');
  /** @type {Command} */
  const pip = [python, '-m', 'pip', 'install', '-q'];
  /** @type {(name: string) => (url: URL) => Command} */
  const script = (name) => (url) => [
    python,
    join(here, name),
    url.hostname,
    url.port,
    'admin',
    password,
  ];
  await checkClient(
    'pyrqlite',
    [[...pip, `pyrqlite==${versions.pyrqlite}`]],
    script('check_pyrqlite.py'),
  );
  await checkClient(
    'sqlalchemy-rqlite',
    [[...pip, `sqlalchemy-rqlite==${versions['sqlalchemy-rqlite']}`, 'sqlalchemy==2.1.9']],
    script('check_sqlalchemy.py'),
  );
  await checkClient('libsql', [[...pip, `libsql==${versions.libsql}`]], (url) => [
    python,
    join(here, 'check_libsql.py'),
    url.origin,
    token,
  ]);
  await checkClient(
    'django-libsql-backend',
    [[...pip, `django-libsql-backend==${versions['django-libsql-backend']}`, 'django==5.2.20']],
    (url) => [python, join(here, 'check_django.py'), url.origin, token],
  );
  await checkClient(
    'alembic',
    [[...pip, `alembic==${versions.alembic}`, 'sqlalchemy-libsql==0.2.0']],
    (url) => [python, join(here, 'check_alembic.py'), url.host, token],
  );
  await checkPythonApplications();
};

/** They have an environment of their own, because other clients need an older SQLAlchemy. */
const checkPythonApplications = async () => {
  // dlt has no release for 3.15.
  const python = createEnvironment('applications', '3.14');
  const common = [
    join(root, 'clients/python'),
    'sqlalchemy==2.1.11',
    `alembic==${versions.alembic}`,
  ];
  const hosts = cluster.nodes.map(
    (/** @type {{ url: string }} */ { url }) => `host=${new URL(url).host}`,
  );
  const url = `stockade://:${token}@?${hosts.join('&')}&ca=${cluster.ca}`;
  for (const [name, packages] of applications) {
    await checkClient(
      name,
      [
        [
          python,
          '-m',
          'pip',
          'install',
          '-q',
          `${name}==${versions[name]}`,
          ...packages,
          ...common,
        ],
      ],
      () => [python, '-B', join(here, 'applications/check.py'), name, url],
    );
  }
  const wagtail = [`wagtail==${versions.wagtail}`, `gunicorn==${versions.gunicorn}`];
  await checkClient(
    'wagtail',
    [[python, '-m', 'pip', 'install', '-q', ...wagtail, `${join(root, 'clients/python')}[django]`]],
    () => [python, '-B', join(here, 'applications/check_wagtail.py'), join(directory, 'cluster')],
  );
};

/**
 * @param {keyof typeof versions} name
 * @param {string[]} packages with their versions
 * @param {(url: URL) => string[]} argumentsFor
 */
const checkGoClient = (name, packages, argumentsFor) => {
  cpSync(join(here, name), join(directory, name), { recursive: true });
  // With cgo, GORM's dialect would compile a copy of SQLite that the check never uses.
  /** @type {Command} */
  const go = ['env', 'CGO_ENABLED=0', 'go', '-C', name];
  return checkClient(
    name,
    [
      [...go, 'mod', 'init', 'check'],
      [...go, 'get', ...packages],
      [...go, 'build', '-o', 'check', '.'],
    ],
    (url) => [join(directory, name, 'check'), ...argumentsFor(url)],
  );
};

const checkGo = async () => {
  const gorqlite = `github.com/rqlite/gorqlite@${versions.gorqlite}`;
  await checkGoClient('gorqlite', [gorqlite], (url) => [url.href]);
  const libsql = `github.com/tursodatabase/libsql-client-go/libsql@${versions['libsql-client-go']}`;
  /** @param {URL} url */
  const withToken = (url) => [url.origin, token];
  await checkGoClient('libsql-client-go', [libsql], withToken);
  const goose = `github.com/pressly/goose/v3@${versions.goose}`;
  await checkGoClient('goose', [libsql, goose], withToken);
  const gorm = [`gorm.io/gorm@${versions.gorm}`, 'gorm.io/driver/sqlite@v1.6.0'];
  await checkGoClient('gorm', [libsql, ...gorm], withToken);
};

const checkJavaScript = async () => {
  cpSync(join(here, 'check-rqlite-client.cjs'), join(directory, 'check.cjs'));
  /** @type {Command} */
  const install = [
    'npm',
    'install',
    '--prefix',
    '.',
    '--ignore-scripts',
    '--no-audit',
    '--no-fund',
  ];
  cpSync(join(here, 'check-mastra.mjs'), join(directory, 'mastra.mjs'));
  await checkClient(
    '@mastra/libsql',
    [[...install, `@mastra/libsql@${versions['@mastra/libsql']}`]],
    (url) => [node, 'mastra.mjs', url.origin, token],
  );
  cpSync(join(here, 'check-drizzle-kit.mjs'), join(directory, 'check-drizzle-kit.mjs'));
  await checkClient(
    'drizzle-kit',
    [
      [
        ...install,
        `drizzle-kit@${versions['drizzle-kit']}`,
        'drizzle-orm@0.45.4',
        '@libsql/client@0.18.0',
      ],
    ],
    (url) => [process.execPath, 'check-drizzle-kit.mjs', url.origin, token],
  );
  await checkClient(
    'rqlite-client',
    [[...install, `rqlite-client@${versions['rqlite-client']}`]],
    // The client appends the slash itself.
    (url) => [process.execPath, 'check.cjs', url.href.replace(/\/$/, '')],
  );
};

/** Our own client, from its tarball, in an empty project for each runtime and tool. */
const checkOwnClient = async () => {
  const tarball = await packClient(mkdtempSync(join(directory, 'package-')), directory);
  const subjects = /** @type {const} */ ([
    'node',
    'bun',
    'deno',
    'nock-14',
    'nock-15',
    'jest',
    'vitest',
    'esbuild',
  ]);
  for (const name of subjects) {
    const [tool = ''] = name.split('-');
    // nock 15 is only an ES module, which Jest cannot load.
    const nock = tool === 'nock' ? [] : [`nock@${versions['nock-14']}`];
    const packages = [tarball, '@libsql/client@0.18.0', `${tool}@${versions[name]}`, ...nock];
    const project = join(directory, name);
    // Node.js and Bun need their scripts, and `npm run` passes on this project's `ignore-scripts`.
    const options = ['--ignore-scripts=false', '--no-audit', '--no-fund'];
    await checkClient(
      name,
      [['npm', 'install', '--prefix', project, ...options, ...packages]],
      () => [node, join(here, 'check-own-client.ts'), tool, project, join(directory, 'cluster')],
    );
  }
};

try {
  const checks = {
    python3: checkPython,
    go: checkGo,
    npm: () => checkJavaScript().then(checkOwnClient),
  };
  for (const [program, check] of Object.entries(checks)) {
    if (isInstalled(program)) await check();
    else outcomes[program] = `skipped: no ${program} here`;
  }
  if (rqliteChecks.size > 0) await checkWithRqliteHabits();
} finally {
  await stopCluster();
  rmSync(directory, { recursive: true, force: true });
}
for (const [name, outcome] of Object.entries(outcomes))
  process.stdout.write(`${name}: ${outcome}\n`);
process.exitCode = Object.values(outcomes).some((outcome) => outcome.startsWith('failed')) ? 1 : 0;
