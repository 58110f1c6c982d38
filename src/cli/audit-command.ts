// `stockade audit verify`: verifies the hash chain of an audit log. Needs no running node.

import { join, resolve } from 'node:path';
import { auditFiles, changedFiles, firstSequenceOf } from '#audit/audit-writer.ts';
import { type ChainHead, verifyAudit } from '#audit/chain.ts';
import { resolveDataDirectory } from '#cli/cluster/node-directory.ts';
import { dataOption } from '#cli/cluster/options.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { type Command, type CommandInput, jsonOption, textOption } from './command.ts';
import { exitCodes } from './exit-code.ts';

const parseExpectedHead = (text: string): ChainHead | undefined => {
  if (text === '') return undefined;
  const [, sequence, hash] = /^(\d{1,15}):([0-9a-f]{64})$/.exec(text) ?? [];
  if (sequence !== undefined && hash !== undefined) return { sequence: Number(sequence), hash };
  throw new CodedError('usage', `--expect is ${JSON.stringify(text)}`, {
    hint: "Use SEQUENCE:HASH as recorded in the node's log.",
  });
};

const auditLogPath = (input: CommandInput): string => {
  const [path, ...extra] = input.args;
  if (extra.length > 0) throw new CodedError('usage', 'specify only the current audit log file');
  if (path !== undefined) return resolve(path);
  return join(resolveDataDirectory(input.text('data')), 'audit', 'audit.log');
};

const verify = async (input: CommandInput): Promise<number> => {
  const path = auditLogPath(input);
  if (systemFiles.status(path) === undefined) {
    throw new CodedError('usage', `there is no ${path}`, {
      hint: 'Name the audit log, or the directory of the node with --data DIR.',
    });
  }
  const report = verifyAudit(
    auditFiles(path, systemFiles),
    systemFiles,
    parseExpectedHead(input.text('expect')),
  );
  const changed = changedFiles(path, systemFiles);
  if (input.flag('json')) process.stdout.write(`${JSON.stringify({ ...report, changed })}\n`);
  const { fault, first, head, tornBytes } = report;
  if (fault !== undefined) {
    throw new CodedError('audit_damaged', `${fault.file}, line ${fault.line}: ${fault.reason}`, {
      hint: `The lines from ${first} to ${head.sequence} are intact.`,
    });
  }
  if (changed.length > 0) {
    throw new CodedError(
      'audit_damaged',
      `the node detected modified files: ${changed.join(', ')}`,
      {
        hint: 'Their lines are no longer part of the chain; see docs/internals/formats/audit-log.md.',
      },
    );
  }
  // A rotated file, verified alone, starts at the sequence number in its name.
  if ((report.isBeginningCut && first !== firstSequenceOf(path)) || report.lines === 0) {
    const missing = report.lines === 0 ? 'all lines' : `lines before ${first}`;
    throw new CodedError(
      'audit_damaged',
      `${missing} are missing, and were not removed by rotation`,
      {
        hint: 'The remaining lines are intact; see docs/internals/formats/audit-log.md.',
      },
    );
  }
  const tornNote = tornBytes === 0 ? '' : `; ${tornBytes} bytes of incomplete writes`;
  if (!input.flag('json')) {
    process.stdout.write(
      `lines ${first} to ${head.sequence} are intact${tornNote}\n${head.sequence}:${head.hash}\n`,
    );
  }
  return exitCodes.done;
};

export const auditVerifyCommand: Command = {
  name: 'audit verify',
  summary: 'verify that the audit log has not been modified',
  usage: 'stockade audit verify [FILE] [--expect SEQUENCE:HASH] [--json] [--data DIR]',
  example: 'stockade audit verify --data /srv/stockade',
  takesSettings: false,
  options: [
    textOption('expect', 'SEQUENCE:HASH', "require this line, as recorded in the node's log"),
    jsonOption,
    dataOption,
  ],
  run: verify,
};
