// Stores its argument with Prisma on stockadedb-client, and deletes it. Both calls return the row.
import assert from 'node:assert/strict';
import { PrismaLibSql } from '@prisma/adapter-libsql';
import { PrismaClient } from '@prisma/client';
import { connection } from '../../../clients/javascript/src/connection.ts';

const [options, call] = process.argv.slice(2);
const db = new PrismaClient({ adapter: new PrismaLibSql(connection(JSON.parse(options))) });
const { id } = await db.entry.create({ data: { call } });
assert.equal((await db.entry.delete({ where: { id } })).call, call);
await db.$disconnect();
