// The JavaScript client's package, which applications install as a dependency. It has `ws` inside.
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join } from 'node:path';
import { build } from 'esbuild';
import { root } from '../launcher/find-node.mjs';

const sources = join(root, 'clients', 'javascript');

/**
 * Turns each `require` of a module of Node.js into an import. An ES module has no `require`, and
 * one from `createRequire` would break when an application bundles the package as CommonJS.
 *
 * @type {import('esbuild').Plugin}
 */
const importedBuiltins = {
  name: 'imported-builtins',
  setup: (bundler) => {
    bundler.onResolve({ filter: /^\w+$/ }, ({ path, kind }) =>
      kind === 'require-call' && isBuiltin(path) ? { path, namespace: 'builtin' } : undefined,
    );
    bundler.onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
      contents: `import builtin from 'node:${path}'; module.exports = builtin;`,
    }));
  },
};

/**
 * Compiles the client in `directory`, and packs it. Resolves to the path of the file in `output`.
 *
 * @param {string} directory
 * @param {string} output
 */
export const packClient = async (directory, output) => {
  const dist = join(directory, 'dist');
  const args = ['--project', sources, '--outDir', join(dist, 'esm')];
  execFileSync(join(root, 'node_modules', '.bin', 'tsc'), args, { stdio: ['ignore', 2, 2] });
  // The declarations have the layout of the repository, because the client shares a file of src.
  const declarations = "export * from './clients/javascript/src/index.ts';\n";
  writeFileSync(join(dist, 'esm', 'index.d.ts'), declarations);
  cpSync(join(dist, 'esm'), join(dist, 'cjs'), { recursive: true });
  // Jest loads only CommonJS by default.
  for (const format of /** @type {const} */ (['esm', 'cjs'])) {
    await build({
      absWorkingDir: root,
      entryPoints: [join(sources, 'src', 'index.ts')],
      outfile: join(dist, format, 'index.js'),
      bundle: true,
      format,
      platform: 'node',
      target: 'node26',
      // Without these, ws would look for native modules.
      define: {
        'process.env.WS_NO_BUFFER_UTIL': 'true',
        'process.env.WS_NO_UTF_8_VALIDATE': 'true',
      },
      plugins: format === 'esm' ? [importedBuiltins] : [],
    });
  }
  writeFileSync(join(dist, 'cjs', 'package.json'), '{ "type": "commonjs" }\n');
  cpSync(join(root, 'LICENSE'), join(directory, 'LICENSE'));
  cpSync(join(root, 'node_modules', 'ws', 'LICENSE'), join(directory, 'licenses', 'ws', 'LICENSE'));
  cpSync(join(sources, 'README.md'), join(directory, 'README.md'));
  const { private: _, ...manifest } = JSON.parse(
    readFileSync(join(sources, 'package.json'), 'utf8'),
  );
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  execFileSync('npm', ['pack', directory, '--loglevel=error', '--pack-destination', output]);
  return join(output, `${manifest.name}-${manifest.version}.tgz`);
};
