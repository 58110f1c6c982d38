// `stockade audit verify`: verifies the hash chain of an audit log. Needs no running node.

import { join, resolve } from 'node:path';
import { Command, InvalidArgumentError } from '@commander-js/extra-typings';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { resolveDataDirectory } from '#cli/cluster/node-directory.ts';
import { auditFiles, changedFiles, firstSequenceOf } from '#security/audit/audit-writer.ts';
import { type ChainHead, verifyAudit } from '#security/audit/chain.ts';
import type { Target } from './cluster/node-directory.ts';
import { readTargetConfig } from './node-config.ts';
import { jsonOption } from './options.ts';
import { findTarget, targetCommand } from './target.ts';

const parseExpectedHead = (text: string): ChainHead => {
  const [, sequence, hash] = /^(\d{1,15}):([0-9a-f]{64})$/.exec(text) ?? [];
  if (sequence !== undefined && hash !== undefined) return { sequence: Number(sequence), hash };
  throw new InvalidArgumentError("Use SEQUENCE:HASH as recorded in the node's log.");
};

const verify = (path: string, options: { expect?: ChainHead; json?: true }): void => {
  if (systemFiles.status(path) === undefined) {
    throw new CodedError('usage', `there is no ${path}`, {
      hint: 'Name the audit log, or the directory of the node with --data DIR.',
    });
  }
  const report = verifyAudit(auditFiles(path, systemFiles), systemFiles, options.expect);
  const changed = changedFiles(path, systemFiles);
  if (options.json) process.stdout.write(`${JSON.stringify({ ...report, changed })}\n`);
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
        hint: 'Their lines are no longer part of the chain; see docs/internals/formats.md#audit-log.',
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
        hint: 'The remaining lines are intact; see docs/internals/formats.md#audit-log.',
      },
    );
  }
  const tornNote = tornBytes === 0 ? '' : `; ${tornBytes} bytes of incomplete writes`;
  if (!options.json) {
    process.stdout.write(
      `lines ${first} to ${head.sequence} are intact${tornNote}\n${head.sequence}:${head.hash}\n`,
    );
  }
};

const auditLogOf = (target: Target): string =>
  target.configFile === undefined
    ? join(resolveDataDirectory(target.nodes[0]), 'audit', 'audit.log')
    : readTargetConfig(target).audit.file;

const verifyCommand = targetCommand('verify')
  .description('verify that the audit log has not been modified')
  .argument('[FILE]', "the current audit log file (default: the node's)")
  .option(
    '--expect <SEQUENCE:HASH>',
    "require this line, as recorded in the node's log",
    parseExpectedHead,
  )
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade audit verify --data /var/lib/stockade/node')
  .action((file, options) => {
    if (file !== undefined) return verify(resolve(file), options);
    const target = findTarget(options);
    const path = auditLogOf(target);
    if (target.nodes.length > 1) inform(`each node has its own audit log; this is ${path}`);
    verify(path, options);
  });

export const auditCommand = new Command('audit')
  .description('work with the audit log')
  .addCommand(verifyCommand);
