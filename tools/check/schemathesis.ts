// Runs Schemathesis against the OpenAPI document of a real node. It fails on a 500, and on a
// response that the document does not describe. Install it with `pip install schemathesis`.
//
//   npm run test:openapi [-- OPTION ...]      the options are those of `schemathesis run`
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { currentPrograms } from '../bundle.mjs';

// The modules that start nodes read this when they are loaded.
process.env['STOCKADE_TEST_PROGRAMS'] ??= await currentPrograms();
const { Cluster } = await import('#test/harness/cluster.ts');

const checks = [
  'not_a_server_error',
  'status_code_conformance',
  'content_type_conformance',
  'response_schema_conformance',
];

const cluster = await Cluster.start(1);
const directory = join(cluster.directory, '..');
try {
  // A documented 503 tells the client to retry, and is no fault of the server.
  writeFileSync(
    join(directory, 'schemathesis.toml'),
    '[checks.not_a_server_error]\nexpected-statuses = ["2xx", "3xx", "4xx", "503"]\n',
  );
  const run = spawn(
    'schemathesis',
    [
      'run',
      `https://127.0.0.1:${cluster.portBase}/openapi.json`,
      `--tls-verify=${cluster.file.ca}`,
      `--auth=admin:${cluster.password}`,
      `--checks=${checks.join()}`,
      // Its response never ends.
      '--exclude-path=/db/changes',
      ...process.argv.slice(2),
    ],
    { stdio: 'inherit', cwd: directory },
  );
  const [code] = await once(run, 'exit');
  process.exitCode = code === 0 ? 0 : 1;
} finally {
  await cluster.remove();
}
