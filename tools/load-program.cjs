// Runs the adjacent bundle with a V8 code cache; bundle.mjs installs a copy for each program.
// Unlike Node's own cache, this one is written after startup and so includes lazily compiled
// functions.
//
// Write access to the cache allows code execution, so it is stored next to the program (see
// src/io/code-cache.ts). V8 validates neither the cache nor its source, hence the checksum.
'use strict';
const { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } = require('node:fs');
const paths = require('node:path');
const { Script } = require('node:vm');
const { crc32 } = require('node:zlib');

/** File format: [checksum of source and code, u32][1 if written after startup, u32][V8 data]. */
const headBytes = 8;

const bundle = __filename.replace(/\.js$/, '.bundle.js');
const source = readFileSync(bundle);
const sourceSum = crc32(source);
// The cache is specific to the V8 version, its options and the user.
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

/** Caching is skipped if the program's directory is read-only. */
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
