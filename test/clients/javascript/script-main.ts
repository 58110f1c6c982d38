// An application that runs the statement in its second argument, prints the rows or the code of the
// error, and closes nothing. The first argument has the options of `connection`, as JSON.
import { connect } from './support.ts';

const [options = '', sql = ''] = process.argv.slice(2);
const outcome = await connect(JSON.parse(options))
  .execute(sql)
  .then(
    ({ rows }) => rows,
    ({ code }) => code,
  );
process.stdout.write(JSON.stringify({ outcome, active: process.getActiveResourcesInfo() }));
