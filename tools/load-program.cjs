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
const headerBytes = 8;

const bundle = __filename.replace(/\.js$/, '.bundle.js');
const source = readFileSync(bundle);
const sourceChecksum = crc32(source);
// The cache is specific to the V8 version, its options and the user.
const name = `${crc32(bundle).toString(16)}-${process.version}-${process.getuid?.() ?? 0}`;
const directory = paths.join(__dirname, 'ROOT', 'build', 'code-cache');
const path = paths.join(directory, name);

const read = () => {
  try {
    const bytes = readFileSync(path);
    const code = bytes.subarray(headerBytes);
    if (bytes.readUInt32LE(0) !== crc32(code, sourceChecksum)) return undefined;
    return { code, isComplete: bytes.readUInt32LE(4) === 1 };
  } catch {
    return undefined;
  }
};

const cache = read();
const script = new Script(source.toString(), { filename: bundle, cachedData: cache?.code });
const isCacheAccepted = cache !== undefined && !script.cachedDataRejected;

/** Caching is skipped if the program's directory is read-only. */
const write = (isComplete) => {
  const temporary = `${path}.${process.pid}.tmp`;
  let isCreated = false;
  try {
    mkdirSync(directory, { recursive: true });
    writeFileSync(temporary, '', { mode: 0o600 });
    isCreated = true;
    const code = script.createCachedData();
    const header = Buffer.alloc(headerBytes);
    header.writeUInt32LE(crc32(code, sourceChecksum), 0);
    header.writeUInt32LE(Number(isComplete), 4);
    writeFileSync(temporary, Buffer.concat([header, code]));
    renameSync(temporary, path);
  } catch {
    if (isCreated) rmSync(temporary, { force: true });
  }
};

if (!isCacheAccepted) write(false);
if (!(isCacheAccepted && cache.isComplete))
  globalThis[Symbol.for('stockade.writeCodeCache')] = () => write(true);
script.runInThisContext()(require, __filename);
