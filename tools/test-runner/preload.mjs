// Runs before each test file, and makes its process and that one's children start faster.
import { enableCompileCache, registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';

const root = new URL('../../', import.meta.url).href;

// The cache of src/io/code-cache.ts saves every test process from stripping types again. It is not
// set in the environment, which the nodes inherit: they would refuse to start.
enableCompileCache(`${import.meta.dirname}/../../build/code-cache`);

const programs = process.env.STOCKADE_TEST_PROGRAMS;
const programPath = /new URL\('([./\w-]+(?:main|thread))\.ts', import\.meta\.url\)/g;

if (programs !== undefined) {
  const build = `${pathToFileURL(programs).href}/`;
  registerHooks({
    // TypeBox has 700 modules, which take longer to load than most test files take to run.
    resolve: (specifier, context, next) =>
      next(specifier === 'typebox' ? `${build}typebox.mjs` : specifier, context),

    // A module under test starts its child programs from their bundles, as it does when shipped.
    load: (url, context, next) => {
      const loaded = next(url, context);
      if (!url.startsWith(`${root}src/`) || !url.endsWith('.ts')) return loaded;
      const base = JSON.stringify(url.replace(root, build));
      const source = String(loaded.source).replaceAll(
        programPath,
        (_, path) => `new URL('${path}.js', ${base})`,
      );
      return { ...loaded, source };
    },
  });
}
