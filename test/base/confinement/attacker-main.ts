// A child that runs one query with the attacker's extension, and sends the rows to its parent.
import { writeSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';

const { library, sql } = JSON.parse(process.env['ATTACK'] ?? '');
const database = new DatabaseSync(':memory:', { allowExtension: true });
database.loadExtension(library);
writeSync(3, JSON.stringify(database.prepare(sql).all().map(Object.values)));
process.kill(process.pid, 'SIGKILL');
