// Tells run-files.ts the name of each test as it starts. Node's own report is asynchronous, so it
// would never name a test that is stuck in a loop.
import { subscribe } from 'node:diagnostics_channel';
import { writeSync } from 'node:fs';

const runnerDescriptor = 3;

subscribe('tracing:node.test:start', (message) => {
  const { name } = /** @type {{ name: string }} */ (message);
  if (name !== '<root>') writeSync(runnerDescriptor, `${JSON.stringify(name)}\n`);
});
