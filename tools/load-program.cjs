// Runs the bundle that lies beside this file, with its compiled code from the last time; bundle.mjs
// puts a copy in the place of each program. Node's own cache has only what is compiled before the
// first line runs, and a start compiled each function that it calls again; this one is made when a
// start is over, and has them all.
//
// Whoever writes compiled code runs it in the next process, so it lies where src/io/code-cache.ts
// says, beside the program. V8 checks neither its bytes nor those of its source: checksums do.
'use strict';
const { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } = require('node:fs');
const paths = require('node:path');
const { Script } = require('node:vm');
const { crc32 } = require('node:zlib');

/** A file is [checksum of source and code u32][1: made behind a start, u32][V8's bytes]. */
const headBytes = 8;

const bundle = __filename.replace(/\.js$/, '.bundle.js');
const source = readFileSync(bundle);
const sourceSum = crc32(source);
// V8 refuses what another version or other options made; one user cannot read another's.
const name = `${crc32(bundle).toString(16)}-${process.version}-${process.getuid?.() ?? 0}`;
const directory = paths.join(__dirname, 'ROOT', 'build', 'code-cache');
const path = paths.join(directory, name);

const read = () => {
  try {
    const bytes = readFileSync(path);
    const code = bytes.subarray(headBytes);
    if (bytes.readUInt32LE(0) !== crc32(code, sourceSum)) return undefined;
    return { code, isWhole: bytes.readUInt32LE(4) === 1 };
  } catch {
    return undefined;
  }
};

const kept = read();
const script = new Script(source.toString(), { filename: bundle, cachedData: kept?.code });
const isTaken = kept !== undefined && !script.cachedDataRejected;

/** Where the program's directory cannot be written there is no cache, which is no error. */
const write = (isWhole) => {
  const unfinished = `${path}.${process.pid}.tmp`;
  let isBegun = false;
  try {
    mkdirSync(directory, { recursive: true });
    writeFileSync(unfinished, '', { mode: 0o600 });
    isBegun = true;
    const code = script.createCachedData();
    const head = Buffer.alloc(headBytes);
    head.writeUInt32LE(crc32(code, sourceSum), 0);
    head.writeUInt32LE(Number(isWhole), 4);
    writeFileSync(unfinished, Buffer.concat([head, code]));
    renameSync(unfinished, path);
  } catch {
    if (isBegun) rmSync(unfinished, { force: true });
  }
};

if (!isTaken) write(false);
if (!(isTaken && kept.isWhole)) globalThis[Symbol.for('stockade.keepCode')] = () => write(true);
script.runInThisContext()(require, __filename);
