// Checks every import in src and certs-tool against the layer table, and for cycles.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { test } from 'node:test';
import {
  allowedImporters,
  forbiddenImports,
  layers,
  moduleRules,
  parts,
  pureLayers,
} from './layer-table.ts';
import {
  codeOf,
  type Import,
  importsOf,
  root,
  type SourceFile,
  sourceFiles,
} from './source-text.ts';

/** A path as the table names it, without the `src/` prefix. */
const tablePathOf = (path: string): string => path.replace(/^src\//, '');

/** The innermost layer that holds a path; empty if there is none. */
const layerOf = (tablePath: string): string => {
  const [part = '', directory] = tablePath.split('/');
  return [`${part}/${directory}`, part].find((layer) => layers.includes(layer)) ?? '';
};

const directoryOf = (path: string): string => path.slice(0, path.lastIndexOf('/') + 1);

const isAllowedIn = (tablePath: string, only: readonly string[]): boolean =>
  only.some((rule) => tablePath.startsWith(rule) && layerOf(rule) === layerOf(tablePath));

/** Why an import of another layer is not allowed; undefined when it is. */
const checkLayerImport = (tablePath: string, module: string): string | undefined => {
  const from = layerOf(tablePath);
  const to = layerOf(module.slice(1));
  if (!/\.tsx?$/.test(module)) return 'the import must name a .ts file';
  if (to === from) {
    const sameDirectory = directoryOf(tablePath) === directoryOf(module.slice(1));
    return sameDirectory ? 'inside a directory import ./x.ts' : undefined;
  }
  if (to === '') return 'it belongs to no layer';
  const isLower = layers.indexOf(to) < layers.indexOf(from);
  const isForbidden =
    forbiddenImports[from]?.includes(to) || allowedImporters[to]?.includes(from) === false;
  return isLower && !isForbidden ? undefined : `${from} must not import ${to}`;
};

const checkExternalImport = (tablePath: string, module: string): string | undefined => {
  const rule = moduleRules.find((candidate) =>
    candidate.module.endsWith('/')
      ? module.startsWith(candidate.module)
      : module === candidate.module,
  );
  if (rule === undefined) return 'it is not listed in moduleRules';
  return isAllowedIn(tablePath, rule.only)
    ? undefined
    : `it is allowed only in ${rule.only.join(', ')}`;
};

const checkImport = (path: string, imported: Import): string | undefined => {
  const tablePath = tablePathOf(path);
  const { kind, module } = imported;
  if (kind === 'export') return 're-exports are not allowed';
  if (/^(?:\.|#protocol)\/generated\/\w+_pb\.js$/.test(module)) return undefined;
  if (path === 'src/http/licenses.ts' && module.endsWith('/package-lock.json')) return undefined;
  if (module === '?') return 'a dynamic import must use a string literal';
  if (module.startsWith('..')) return 'across directories import #layer/x.ts, never ../';
  if (module.startsWith('./')) {
    if (layerOf(posix.join(directoryOf(tablePath), module)) !== layerOf(tablePath)) {
      return 'import another layer as #layer/x.ts';
    }
    return /^\.\/[\w-]+(?:\/[\w-]+)*\.tsx?$/.test(module)
      ? undefined
      : 'the import must name a .ts file';
  }
  return module.startsWith('#')
    ? checkLayerImport(tablePath, module)
    : checkExternalImport(tablePath, module);
};

const findViolations = (files: readonly SourceFile[]): readonly string[] =>
  files.flatMap(({ path, text }) =>
    importsOf(text)
      .map((imported) => ({ imported, violation: checkImport(path, imported) }))
      .filter(({ violation }) => violation !== undefined)
      .map(
        ({ imported, violation }) =>
          `${path}:${imported.line} imports ${imported.module}: ${violation}`,
      ),
  );

const sources = sourceFiles(['src', 'certs-tool']);

/** Checks a synthetic file that has a single import. */
const checkSource = (path: string, text: string): readonly string[] =>
  findViolations([{ path, text }]);

test('every import in src and certs-tool follows the layer table', () => {
  assert.ok(sources.length > 10);
  assert.deepEqual(findViolations(sources), []);
});

test('every directory of src is a layer of the table', () => {
  for (const { path } of sources) assert.ok(layerOf(tablePathOf(path)) !== '', path);
});

const partsOfSrc = Object.keys(parts).filter((part) => part !== 'certs-tool');

test('src/README.md and the architecture page list the parts in the order of the table', () => {
  const listedIn = (page: string, name: RegExp) =>
    readFileSync(join(root, page), 'utf8').match(name)?.toReversed();
  assert.deepEqual(listedIn('src/README.md', /^\w+(?=\/ )/gm), partsOfSrc);
  assert.deepEqual(listedIn('docs/internals/architecture.md', /(?<=^\| `)\w+/gm), partsOfSrc);
});

test('test has a directory for each part, and otherwise only those that span the parts', () => {
  const spanning = [
    'clients',
    'conformance',
    'data',
    'docs',
    'e2e',
    'harness',
    'orms',
    'sim',
    'structure',
    'support',
    'tools',
  ];
  const entries = readdirSync(join(root, 'test')).filter((name) => !name.startsWith('.'));
  assert.deepEqual(entries.sort(), [...Object.keys(parts), ...spanning, 'THREATS.md'].sort());
});

test('imports that violate a layer or module rule, or use ../, are reported', () => {
  for (const [path, text] of [
    ['src/raft/x.ts', "import { decodeCommand } from '#protocol/command-codec.ts';"],
    ['src/raft/x.ts', "import { join } from 'node:path';"],
    ['src/raft/x.ts', "import { join } from 'path';"],
    ['src/base/io/x.ts', "import type { Entry } from '#raft/types.ts';"],
    ['src/db/sqlite/x.ts', "import type { Role } from '../raft/role.ts';"],
    ['src/db/sqlite/x.ts', "import { engine } from '#db/sqlite/connection.ts';"],
    ['src/db/sqlite/x.ts', "import { readFileSync } from 'node:fs';"],
    ['src/db/sqlite/x.ts', "export { engine } from './engine.ts';"],
    ['src/db/sqlite/x.ts', "export * from './engine.ts';"],
    ['src/db/sqlite/x.ts', "import { engine } from './engine';"],
    ['src/db/sql/x.ts', "import { spawnChild } from '#base/ipc/child.ts';"],
    ['src/base/x.ts', "import { clock } from './io/clock.ts';"],
    ['src/db/workers/x.ts', "import Database from 'better-sqlite3';"],
    ['src/db/workers/x.ts', "import { Auth } from '#security/auth/auth.ts';"],
    ['src/replication/x.ts', "import { Members } from '#cluster/membership/members.ts';"],
    ['src/cluster/snapshot/x.ts', "import { connect } from 'node:tls';"],
    ['src/server/x.ts', "import { report } from '#base/command-line/process-io.ts';"],
    ['src/server/x.ts', "import Database from 'better-sqlite3';"],
    ['src/server/x.ts', "const name = 'fastify'; await import(name);"],
    ['src/server/x.ts', "const forge = await import('node-forge');"],
    ['src/http/x.ts', "import { open } from '#db/writer/open-writer.ts';"],
    ['src/http/x.ts', "import { left } from 'left-pad';"],
    ['src/cli/x.ts', "import { open } from '#db/writer/open-writer.ts';"],
    ['src/console/x.ts', "import { clock } from '#base/io/clock.ts';"],
    ['src/console/x.ts', "import { left } from 'left-pad';"],
    ['src/server/x.ts', "import { issue } from '#certs-tool/ca/directory.ts';"],
    ['src/base/identity/x.ts', "import '#base/io/clock.ts';"],
    ['src/base/identity/x.ts', "type Clock = import('#base/io/clock.ts').Clock;"],
  ] as const) {
    assert.equal(checkSource(path, text).length, 1, `${path}: ${text}`);
  }
});

test('allowed imports are not reported', () => {
  for (const [path, text] of [
    ['src/raft/x.ts', "import { invariant } from '#base/invariant.ts';"],
    ['src/raft/x.ts', "import { y } from './y.ts';"],
    ['src/db/sqlite/x.ts', "import Database from 'better-sqlite3';"],
    ['src/http/x.ts', "import helmet from '@fastify/helmet';"],
    ['src/cli/x.ts', "import { parseConfig } from '#config/config.ts';"],
    ['src/cli/x.ts', "import { issue } from '#certs-tool/pki/authority.ts';"],
    ['src/console/x.tsx', "import { y } from './y.tsx';"],
    ['src/cli/up/x.ts', "import type { Command } from '#cli/command.ts';"],
  ] as const) {
    assert.deepEqual(checkSource(path, text), [], text);
  }
});

/** The repository path of an imported module. An external module keeps its name. */
const resolveImport = (importer: string, module: string): string => {
  if (module.startsWith('.')) return posix.join(posix.dirname(importer), module);
  return module.replace(/^#/, module.startsWith('#certs-tool/') ? '' : 'src/');
};

/** Finds import cycles by depth-first search and formats each as `a -> b -> a`. */
const findCycles = (files: readonly SourceFile[]): readonly string[] => {
  const unvisited = new Map(files.map(({ path, text }) => [path, text]));
  const cycles = new Set<string>();
  const visit = (path: string, importers: readonly string[]): void => {
    const chain = [...importers, path];
    if (importers.includes(path)) cycles.add(chain.slice(chain.indexOf(path)).join(' -> '));
    const text = unvisited.get(path);
    if (text === undefined) return;
    unvisited.delete(path);
    for (const { module } of importsOf(text)) visit(resolveImport(path, module), chain);
  };
  for (const { path } of files) visit(path, []);
  return [...cycles];
};

test('only types are imported from the main program of a process', () => {
  for (const { path, text } of sources) {
    assert.doesNotMatch(text, /^import (?!type )[^;]*-main\.ts';/m, path);
  }
});

test('only confined programs load better-sqlite3', () => {
  const texts = new Map(sources.map(({ path, text }) => [path, text]));
  const loadsSqlite = (program: string): boolean => {
    const loaded = new Set([program]);
    for (const path of loaded) {
      const text = texts.get(path)?.replaceAll(/^import type [^;]*;/gm, '') ?? '';
      for (const { module } of importsOf(text)) loaded.add(resolveImport(path, module));
    }
    return loaded.has('better-sqlite3');
  };
  const programs = [...texts.keys()].filter((path) => /[/-]main\.ts$/.test(path));
  assert.deepEqual(programs.filter(loadsSqlite), [
    'src/backup/backup-main.ts',
    'src/backup/load/load-main.ts',
    'src/backup/sqlite/sqlite-main.ts',
    'src/cluster/cdc/changes-main.ts',
    'src/cluster/snapshot/create-main.ts',
    'src/cluster/snapshot/receive-main.ts',
    'src/db/workers/reader/reader-main.ts',
    'src/db/workers/writer/writer-main.ts',
  ]);
});

test('there is no import cycle between files', () => {
  assert.deepEqual(findCycles(sources), []);
});

test('a cycle through type and dynamic imports is reported, a shared import is not', () => {
  const cycles = findCycles([
    { path: 'src/a.ts', text: "import type { B } from './b.ts'; import './shared.ts';" },
    { path: 'src/b.ts', text: "await import('#certs-tool/c.ts'); import './shared.ts';" },
    { path: 'certs-tool/c.ts', text: "import { a } from '#a.ts';" },
    { path: 'src/shared.ts', text: "import 'node:fs';" },
  ]);
  assert.deepEqual(cycles, ['src/a.ts -> src/b.ts -> certs-tool/c.ts -> src/a.ts']);
});

test('the JavaScript client imports only Node.js, ws, its own files and the rule of repeats, without a cycle', () => {
  const client = sourceFiles(['clients/javascript/src']);
  const rule = 'src/base/repeat-rule.ts';
  assert.deepEqual(importsOf(readFileSync(join(root, rule), 'utf8')), []);
  const modules = client.flatMap(({ text }) => importsOf(text).map(({ module }) => module));
  assert.ok(modules.includes('node:https'));
  assert.deepEqual(
    modules.filter(
      (module) => module !== `../../../${rule}` && !/^(?:node:.+|ws|\.\/[\w-]+\.ts)$/.test(module),
    ),
    [],
  );
  assert.deepEqual(findCycles(client), []);
});

test('imports are found in every form, and none in strings, comments or patterns', () => {
  const text = `
    import 'a';
    import one, { type two } from "b";
    import * as three from 'c';
    import type { four,
      five } from 'd';
    export type { six } from 'e';
    export * as seven from 'f';
    // import 'no1';
    /* import 'no2'; */
    const text = "import 'no3'" + 'it\\'s' + \`import 'no4' \${await import('g')}\`;
    const nested = \`\${\`\${{ a: '}' }} import 'no8'\`}\`;
    const pattern = /['"\`]import 'no5'[/'"]/.test(text) ? 6 / 2 / 1 : import.meta.url;
    export const from = { import: 'no6', 'x': object.import('no7') };
    type Eight = import('h').Eight;
    await import(text);
  `;
  const imported = importsOf(text);
  assert.deepEqual(
    imported.map(({ module }) => module),
    [...['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', '?']],
  );
  assert.deepEqual(
    imported.map(({ kind }) => kind).filter((kind) => kind !== 'import'),
    ['export', 'export', 'dynamic', 'dynamic', 'dynamic'],
  );
  assert.equal(imported[0]?.line, 2);
  assert.equal(codeOf(text).length, text.length);
});

/** Ways to load a module without `import`. */
const otherLoaders = /\b(?:require|createRequire|getBuiltinModule|eval)\s*\(|\bnew\s+Function\b/;

/** See that file for the reason. It follows the rule for `node:http`. */
const httpLoaderPath = 'src/base/io/plain-http.ts';

test('modules are loaded only by import, except for node:http, koffi, the engine of REGEXP and an older SQLite', () => {
  const loaders = [
    httpLoaderPath,
    'src/base/io/system-call.ts',
    'src/db/extensions/binding.ts',
    'src/db/extensions/regexp.ts',
  ];
  for (const { path, text } of sources) {
    if (!loaders.includes(path)) assert.doesNotMatch(codeOf(text), otherLoaders, path);
  }
});

/** Matches `process.env`, and `env` imported from node:process. */
const environment = /\bprocess\s*\.\s*env\b|\{[^}]*\benv\b[^}]*\}\s*(?:=\s*process\b|from\b)/;

test('the environment is read in one file, except for what SQLite needs in child processes', () => {
  const readers = [
    'config/process-environment',
    'base/io/check-cache',
    'base/io/extension-list',
    'base/io/library-copy',
    'base/confinement/plan',
  ];
  for (const { path, text } of sources) {
    if (readers.some((name) => path === `src/${name}.ts`)) continue;
    assert.doesNotMatch(codeOf(text), environment, path);
  }
  for (const text of ["import { env } from 'node:process';", 'const { env } = process;']) {
    assert.match(codeOf(text), environment);
  }
});

test('certs-tool reaches the disk through one file', () => {
  const files = sources.filter(
    ({ path, text }) =>
      path.startsWith('certs-tool/') && importsOf(text).some(({ module }) => module === 'node:fs'),
  );
  assert.ok(files.length <= 1, files.map(({ path }) => path).join(', '));
});

/** Globals with effects, which need no import. */
const impureGlobals = new RegExp(
  [
    String.raw`\b(?:process|console|performance|crypto|Date)\s*\.`,
    String.raw`\b(?:fetch|setTimeout|setInterval|setImmediate|queueMicrotask)\s*\(`,
    String.raw`\bnew\s+(?:Date|WebSocket)\b`,
    String.raw`\bMath\s*\.\s*random\b`,
  ].join('|'),
);

test('pure directories use no clock, timer, randomness, network or process', () => {
  for (const { path, text } of sources) {
    if (pureLayers.includes(layerOf(tablePathOf(path))))
      assert.doesNotMatch(codeOf(text), impureGlobals, path);
  }
  assert.match('const now = Date.now();', impureGlobals);
});

test('consensus imports its own files and the invariant, nothing else', () => {
  const core = sources.filter(({ path }) => path.startsWith('src/raft/'));
  assert.ok(core.length > 30);
  for (const { path, text } of core) {
    const foreign = importsOf(text)
      .map(({ module }) => module)
      .filter((module) => !/^(\.|#raft)\//.test(module) && module !== '#base/invariant.ts');
    assert.deepEqual(foreign, [], path);
  }
});

test('consensus is synchronous: no promise, no async function', () => {
  for (const { path, text } of sources) {
    if (path.startsWith('src/raft/')) {
      assert.doesNotMatch(codeOf(text), /\basync\b|\bawait\b|\bPromise\b|\.then\s*\(/, path);
    }
  }
});
