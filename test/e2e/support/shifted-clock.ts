// Preloaded into a node with --import: shifts its wall clock by the milliseconds in a file.
import { readFileSync } from 'node:fs';

const path = process.env['CLOCK_SHIFT_FILE'];
const systemNow = Date.now;
// Worker threads have no environment, and keep the real time.
if (path !== undefined) Date.now = () => systemNow() + Number(readFileSync(path, 'utf8'));
