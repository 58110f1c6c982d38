// The options of the application and of drizzle-kit. The variables may be in a file `.env`.
import { existsSync } from 'node:fs';

if (existsSync('.env')) process.loadEnvFile();
const { DATABASE_URLS: urls, DATABASE_TOKEN: token, DATABASE_CA: ca } = process.env;

export const options = { urls, token, ca };
