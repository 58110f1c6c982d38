// An application that makes calls until it is told that its sockets are open, begins a transaction,
// and closes nothing. It prints what keeps it running. The argument is as for script-main.ts.
import { createClient } from '../../../clients/javascript/src/index.ts';

const db = createClient(JSON.parse(process.argv[2] ?? ''));
const way = "SELECT 'over HTTPS'";
for (let ways = ''; ways !== 'on a socket,on a socket';) {
  const tx = await db.transaction('read');
  const results = [await db.execute(way), await tx.execute(way)];
  ways = results.map(({ rows }) => rows[0]?.[0] as string).join();
  if (ways.includes('HTTPS')) await tx.rollback();
}
process.stdout.write(process.getActiveResourcesInfo().join());
