// Checks every import in src and certs-tool against the layer table.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { forbidden, layers, moduleRules, pure } from './layer-table.ts';
import { codeOf, type Import, importsOf, type SourceFile, sourceFiles } from './source-text.ts';

/** A path as the table names it, without the `src/` prefix. */
const placeOf = (path: string): string => path.replace(/^src\//, '');
const layerOf = (place: string): string =>
  layers.find((layer) => place.startsWith(`${layer}/`) || place === `${layer}.ts`) ?? '';

const directoryOf = (path: string): string => path.slice(0, path.lastIndexOf('/') + 1);

const isAllowedIn = (place: string, only: readonly string[]): boolean =>
  only.some((rule) => (rule.endsWith('/') ? place.startsWith(rule) : place === rule));

/** Why an import of another layer is not allowed; undefined when it is. */
const faultOfLayer = (place: string, module: string): string | undefined => {
  const from = layerOf(place);
  const to = layerOf(module.slice(1));
  if (!module.endsWith('.ts')) return 'an import names a .ts file';
  if (to === from) {
    const sameDirectory = directoryOf(place) === directoryOf(module.slice(1));
    return sameDirectory ? 'inside a directory import ./x.ts' : undefined;
  }
  if (to === '') return 'it belongs to no layer';
  const isLower = layers.indexOf(to) < layers.indexOf(from);
  if (isLower && !forbidden[from]?.some((prefix) => to.startsWith(prefix))) return undefined;
  return `${from} must not see ${to}`;
};

const faultOfModule = (place: string, module: string): string | undefined => {
  const rule = moduleRules.find((candidate) =>
    candidate.module.endsWith('/')
      ? module.startsWith(candidate.module)
      : module === candidate.module,
  );
  if (rule === undefined) return 'the rule table does not name it';
  return isAllowedIn(place, rule.only) ? undefined : `its rule is ${rule.only.join(', ')}`;
};

/** Browser code may import only its own files. */
const isOfConsole = (path: string): boolean => path.startsWith('src/http/console/');

const faultOf = (path: string, found: Import): string | undefined => {
  const place = placeOf(path);
  const { kind, module } = found;
  if (isOfConsole(path)) {
    return /^\.\/[\w-]+\.js$/.test(module) ? undefined : 'a page imports its own files only';
  }
  if (kind === 'export') return 'nothing is exported from elsewhere (no barrels)';
  if (/^(?:\.|#protocol)\/generated\/\w+_pb\.js$/.test(module)) return undefined;
  if (module === '?') return 'a dynamic import names its module';
  if (module.startsWith('..')) return 'across directories import #layer/x.ts, never ../';
  if (module.startsWith('./')) {
    return /^\.\/[\w-]+(?:\/[\w-]+)*\.ts$/.test(module) ? undefined : 'an import names a .ts file';
  }
  return module.startsWith('#') ? faultOfLayer(place, module) : faultOfModule(place, module);
};

const faultsIn = (files: readonly SourceFile[]): readonly string[] =>
  files.flatMap(({ path, text }) =>
    importsOf(text)
      .map((found) => ({ found, fault: faultOf(path, found) }))
      .filter(({ fault }) => fault !== undefined)
      .map(({ found, fault }) => `${path}:${found.line} imports ${found.module}: ${fault}`),
  );

const sources = sourceFiles(['src', 'certs-tool']);

/** Checks a synthetic file that has a single import. */
const faultsOf = (path: string, text: string): readonly string[] => faultsIn([{ path, text }]);

test('every import in src and certs-tool follows the layer table', () => {
  assert.ok(sources.length > 10);
  assert.deepEqual(faultsIn(sources), []);
});

test('every directory of src is a layer of the table', () => {
  for (const { path } of sources) assert.ok(layerOf(placeOf(path)) !== '', path);
});

test('imports that violate a layer or module rule, or use ../, are reported', () => {
  for (const [path, text] of [
    ['src/raft/x.ts', "import { decodeCommand } from '#protocol/command-codec.ts';"],
    ['src/raft/x.ts', "import { join } from 'node:path';"],
    ['src/raft/x.ts', "import { join } from 'path';"],
    ['src/io/x.ts', "import type { Entry } from '#raft/types.ts';"],
    ['src/db/sqlite/x.ts', "import type { Role } from '../raft/role.ts';"],
    ['src/db/sqlite/x.ts', "import { engine } from '#db/sqlite/connection.ts';"],
    ['src/db/sqlite/x.ts', "import { readFileSync } from 'node:fs';"],
    ['src/db/sqlite/x.ts', "export { engine } from './engine.ts';"],
    ['src/db/sqlite/x.ts', "export * from './engine.ts';"],
    ['src/db/sqlite/x.ts', "import { engine } from './engine';"],
    ['src/server/x.ts', "import Database from 'better-sqlite3';"],
    ['src/server/x.ts', "const name = 'fastify'; await import(name);"],
    ['src/server/x.ts', "const forge = await import('node-forge');"],
    ['src/http/x.ts', "import { open } from '#db/writer/open-writer.ts';"],
    ['src/http/x.ts', "import { left } from 'left-pad';"],
    ['src/cli/x.ts', "import { open } from '#db/writer/open-writer.ts';"],
    ['src/http/console/x.js', "import { clock } from '#io/clock.ts';"],
    ['src/http/console/x.js', "import { left } from 'left-pad';"],
    ['certs-tool/x.ts', "import { clock } from '#io/clock.ts';"],
    ['certs-tool/x.ts', "import '#io/clock.ts';"],
    ['certs-tool/x.ts', "type Clock = import('#io/clock.ts').Clock;"],
  ] as const) {
    assert.equal(faultsOf(path, text).length, 1, `${path}: ${text}`);
  }
});

test('allowed imports are not reported', () => {
  for (const [path, text] of [
    ['src/raft/x.ts', "import { invariant } from '#invariant.ts';"],
    ['src/raft/x.ts', "import { y } from './y.ts';"],
    ['src/db/sqlite/x.ts', "import Database from 'better-sqlite3';"],
    ['src/http/x.ts', "import helmet from '@fastify/helmet';"],
    ['src/cli/x.ts', "import { configFrom } from '#config/config.ts';"],
    ['src/cli/x.ts', "import { issue } from '#certs-tool/pki/authority.ts';"],
    ['src/http/console/x.js', "import { y } from './y.js';"],
    ['src/cli/up/x.ts', "import type { Command } from '#cli/command.ts';"],
  ] as const) {
    assert.deepEqual(faultsOf(path, text), [], text);
  }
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
  const found = importsOf(text);
  assert.deepEqual(
    found.map(({ module }) => module),
    [...['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', '?']],
  );
  assert.deepEqual(
    found.map(({ kind }) => kind).filter((kind) => kind !== 'import'),
    ['export', 'export', 'dynamic', 'dynamic', 'dynamic'],
  );
  assert.equal(found[0]?.line, 2);
  assert.equal(codeOf(text).length, text.length);
});

/** Ways to load a module without `import`. */
const otherLoaders = /\b(?:require|createRequire|getBuiltinModule|eval)\s*\(|\bnew\s+Function\b/;

/** See that file for the reason. It follows the rule for `node:http`. */
const loadsHttp = 'src/io/plain-http.ts';

test('modules are loaded only by import, except for node:http', () => {
  for (const { path, text } of sources) {
    if (path !== loadsHttp) assert.doesNotMatch(codeOf(text), otherLoaders, path);
  }
});

/** Matches `process.env`, and `env` imported from node:process. */
const environment = /\bprocess\s*\.\s*env\b|\{[^}]*\benv\b[^}]*\}\s*(?:=\s*process\b|from\b)/;

test('the environment is read in one file, and changed in one, for SQLite', () => {
  for (const { path, text } of sources) {
    if (path === 'src/config/process-environment.ts') continue;
    const code = codeOf(text);
    const rest =
      path === 'src/db/sqlite/connection.ts' ? code.replace(/process\.env\[[^\]]*\] = /, '') : code;
    assert.doesNotMatch(rest, environment, path);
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
const effects = new RegExp(
  [
    String.raw`\b(?:process|console|performance|crypto|Date)\s*\.`,
    String.raw`\b(?:fetch|setTimeout|setInterval|setImmediate|queueMicrotask)\s*\(`,
    String.raw`\bnew\s+(?:Date|WebSocket)\b`,
    String.raw`\bMath\s*\.\s*random\b`,
  ].join('|'),
);

test('pure directories use no clock, timer, randomness, network or process', () => {
  for (const { path, text } of sources) {
    if (pure.includes(layerOf(placeOf(path)))) assert.doesNotMatch(codeOf(text), effects, path);
  }
  assert.match('const now = Date.now();', effects);
});

test('consensus imports its own files and the invariant, nothing else', () => {
  const core = sources.filter(({ path }) => path.startsWith('src/raft/'));
  assert.ok(core.length > 30);
  for (const { path, text } of core) {
    const foreign = importsOf(text)
      .map(({ module }) => module)
      .filter((module) => !/^(\.|#raft)\//.test(module) && module !== '#invariant.ts');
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
