// Makes programs to be shipped: each of the project's programs, with all of its own sources, as one
// script, and load-program.cjs in the place of its source. A process that reads one large file
// starts with less CPU than one that reads two hundred. The packages that it depends on stay
// outside, so that whoever installs it can replace one that has a hole.
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { build } from 'esbuild';
import { root } from './find-node.mjs';

/** `main.ts`, `writer-main.ts`, `log-thread.ts`; not `start-thread.ts`. */
const isProgram = (path) => /(^|\/)(?!start-)([a-z-]+-)?(main|thread)\.ts$/.test(path);

const directories = ['src', 'certs-tool'];

/** Paths of all programs, from the project's root. */
const programs = directories.flatMap((directory) =>
  readdirSync(join(root, directory), { recursive: true })
    .map((name) => join(directory, name))
    .filter(isProgram),
);

/** The pages of the console are sent as they are. */
const pages = join('src', 'http', 'console');

/**
 * A source names other files from its own place (the programs of children, the pages of the
 * console); in a bundle that place is the bundle's, and a program's name ends with `.js`.
 */
const keepPlaces = (program) => ({
  name: 'keep-places',
  setup: ({ onLoad }) => {
    onLoad({ filter: /\.ts$/, namespace: 'file' }, ({ path }) => {
      const own = relative(dirname(join(root, program)), path).replace(/\.ts$/, '.js');
      const contents = readFileSync(path, 'utf8')
        .replaceAll('import.meta.url', `new URL(${JSON.stringify(own)}, programUrl)`)
        .replaceAll('import.meta.dirname', 'programDirectory')
        .replaceAll(/\.ts(['`])/g, '.js$1');
      return { contents, loader: 'ts' };
    });
  },
});

/** Modules that take milliseconds to load: their functions load them when they are first called. */
const heavy = new Set(
  ['crypto', 'dns/promises', 'fs/promises', 'http', 'https', 'stream/promises'].map(
    (name) => `node:${name}`,
  ),
);

const later =
  'const later = (name) => { let call; return (...words) => (call ??= part(name))(...words); };';

/**
 * `import` of a module of Node.js reads all that it exports, and so loads what Node would have
 * loaded when needed: WebCrypto with node:crypto, readline with node:fs. Here only what is used is.
 */
const leanBuiltins = {
  name: 'lean-builtins',
  setup: ({ onResolve, onLoad }) => {
    onResolve({ filter: /^node:/ }, ({ path }) => ({ path, namespace: 'builtin' }));
    onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => {
      const module = `process.getBuiltinModule('${path}')`;
      const lines = Object.entries(Object.getOwnPropertyDescriptors(process.getBuiltinModule(path)))
        .filter(([, { enumerable }]) => enumerable)
        .map(([name, { value }]) => {
          const waits = heavy.has(path) && typeof value === 'function' && /^[a-z]/.test(name);
          return `export const ${name} = /* @__PURE__ */ ${waits ? 'later' : 'part'}('${name}');`;
        });
      const head = `const part = (name) => ${module}[name]; export default /* @__PURE__ */ ${module};`;
      return { contents: [head, later, ...lines].join('\n') };
    });
  },
};

/** What is there already stays untouched: somebody may be reading it. */
const write = ({ path, contents }) => {
  if (existsSync(path) && readFileSync(path).equals(contents)) return;
  mkdirSync(dirname(path), { recursive: true });
  const unfinished = `${path}.${process.pid}.tmp`;
  writeFileSync(unfinished, contents);
  renameSync(unfinished, path);
};

const loader = readFileSync(join(root, 'tools', 'load-program.cjs'), 'utf8');

/** A bundle is one function, which the loader calls. */
const opening = `(function (require, programFile) {
'use strict';
const programUrl = require('node:url').pathToFileURL(programFile);
const programDirectory = require('node:path').dirname(programFile);`;

const bundle = async (program, target) => {
  const path = join(target, program.replace(/\.ts$/, '.js'));
  const { outputFiles } = await build({
    entryPoints: [join(root, program)],
    outfile: path.replace(/\.js$/, '.bundle.js'),
    bundle: true,
    packages: 'external',
    platform: 'node',
    target: 'node24',
    format: 'cjs',
    banner: { js: opening },
    footer: { js: '})' },
    logLevel: 'warning',
    write: false,
    plugins: [keepPlaces(program), leanBuiltins],
  });
  for (const file of outputFiles) write(file);
  const toRoot = JSON.stringify(relative(dirname(path), target));
  write({ path, contents: Buffer.from(loader.replace("'ROOT'", toRoot)) });
};

/** Writes all programs below `target`, and what they need beside them. */
export const bundlePrograms = async (target) => {
  await Promise.all(programs.map((program) => bundle(program, target)));
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  // Whatever directories lie around them: as scripts they spare each process Node's loader of
  // modules.
  const manifest = Buffer.from(`${JSON.stringify({ version, type: 'commonjs' })}\n`);
  for (const name of directories)
    write({ path: join(target, name, 'package.json'), contents: manifest });
  for (const name of readdirSync(join(root, pages))) {
    if (name === 'tsconfig.json') continue;
    const contents = readFileSync(join(root, pages, name));
    write({ path: join(target, pages, name), contents });
  }
};
