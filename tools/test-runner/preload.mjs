// Runs before each test file, and makes its process and that one's children start faster.
import { readdirSync } from 'node:fs';
import { enableCompileCache, registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';

const root = new URL('../../', import.meta.url).href;

// The cache of src/base/io/code-cache.ts saves every test process from stripping types again. It is
// not set in the environment, which the nodes inherit: they would refuse to start.
enableCompileCache(`${import.meta.dirname}/../../build/code-cache`);

const programs = process.env['STOCKADE_TEST_PROGRAMS'];
const programPath = /new URL\('([./\w-]+(?:main|thread))\.ts', import\.meta\.url\)/g;

/**
 * The URL of an import among the project's modules, by `imports` of package.json.
 *
 * @param {string} specifier
 * @param {string | undefined} parent
 */
const ownUrl = (specifier, parent) => {
  if (!specifier.endsWith('.ts') || !parent?.startsWith(root)) return undefined;
  if (!/^(?:src|test|certs-tool)\//.test(parent.slice(root.length))) return undefined;
  if (specifier.startsWith('.')) return new URL(specifier, parent).href;
  if (/^#(?:test|certs-tool)\//.test(specifier)) return root + specifier.slice(1);
  return specifier.startsWith('#') ? `${root}src/${specifier.slice(1)}` : undefined;
};

const packages = new URL(import.meta.url).searchParams.get('packages') ?? '';
const bundles = readdirSync(packages);

/**
 * The URL of a package from bundle-packages.ts. Other packages keep the version that they install.
 *
 * @param {string} specifier
 * @param {string | undefined} parent
 */
const bundleUrl = (specifier, parent) => {
  if (!parent?.endsWith('.ts')) return undefined;
  const file = `${specifier.replaceAll('/', '+')}.mjs`;
  return bundles.includes(file) ? pathToFileURL(`${packages}/${file}`).href : undefined;
};

if (programs !== undefined) {
  const build = `${pathToFileURL(programs).href}/`;
  registerHooks({
    resolve: (specifier, context, next) => {
      // Node.js would ask the file system about each of a test's thousands of imports.
      const url = ownUrl(specifier, context.parentURL);
      if (url !== undefined) return { url, format: 'module-typescript', shortCircuit: true };
      const bundle = bundleUrl(specifier, context.parentURL);
      if (bundle !== undefined) return { url: bundle, format: 'module', shortCircuit: true };
      return next(specifier, context);
    },

    // A module under test starts its child programs from their bundles, as it does when shipped.
    load: (url, context, next) => {
      const loaded = next(url, context);
      if (!url.startsWith(`${root}src/`) || !url.endsWith('.ts')) return loaded;
      const base = JSON.stringify(url.replace(root, build));
      const text = Buffer.from(/** @type {string | Uint8Array} */ (loaded.source)).toString();
      const source = text.replaceAll(programPath, (_, path) => `new URL('${path}.js', ${base})`);
      return { ...loaded, source };
    },
  });
}
