// An application that runs the statement in its second argument, prints the rows or the code of the
// error, and closes nothing. The first argument has the options of `createClient`, as JSON.
import { createClient } from '../../../clients/javascript/src/index.ts';

const [options = '', sql = ''] = process.argv.slice(2);
const outcome = await createClient(JSON.parse(options))
  .execute(sql)
  .then(
    ({ rows }) => rows,
    ({ code }) => code,
  );
process.stdout.write(JSON.stringify({ outcome, active: process.getActiveResourcesInfo() }));
