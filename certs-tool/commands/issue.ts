// `node`, `https` and `client` generate a key and issue its certificate. `csr` and `sign` do the
// same in two steps, so that the key never leaves the machine that uses it.
import { createPublicKey, type KeyObject } from 'node:crypto';
import { join } from 'node:path';
import { Command, Option } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom, userNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { publicFileMode } from '#base/io/file-system.ts';
import { writeNewFile } from '#base/io/write-file-atomically.ts';
import type { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { ensureDirectory, exists, holderPaths, readPemFile } from '#certs-tool/files.ts';
import { createCsr, validateCsr } from '#certs-tool/pki/csr.ts';
import { formatHolder, type Holder, parseHolder, profiles } from '#certs-tool/pki/holder.ts';
import { parseHost } from '#certs-tool/pki/host.ts';
import { readPrivatePem } from '#config/data-directory/pem-files.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { publicKeyPinOf } from '#security/tls/certificate.ts';
import { jsonOption, openAuthority, type SigningOptions, signingCommand } from './options.ts';
import { formatFields, issuedReport, printReport, type Report } from './report.ts';

const outOption = new Option('--out <DIR>', 'output directory (default: certs/NAME)');

const nodeOption = new Option(
  '--node <NAME>',
  'the node that serves with this HTTPS certificate, for `stockade renew`',
).argParser(nodeNameFrom);

/** Commander passes no previous value for the first `--host`, whatever its typings say. */
const hostOption = () =>
  new Option('--host <HOST>', 'DNS name or IP address (repeatable)').argParser(
    (host, previous: readonly string[]): readonly string[] => [
      ...(previous ?? []),
      parseHost(host),
    ],
  );

type IssueOptions = SigningOptions & {
  readonly out?: string;
  readonly host?: readonly string[];
  readonly node?: string;
};

/** Creates the output directory, and refuses to overwrite the files in `written`. */
const prepareOutput = (
  holder: Holder,
  out: string | undefined,
  written: readonly ('certificate' | 'key' | 'request')[],
) => {
  const directory = out ?? join('certs', holder.name);
  ensureDirectory(directory);
  const paths = holderPaths(directory, holder);
  const existing = written.map((name) => paths[name]).find(exists);
  if (existing === undefined) return paths;
  throw new CodedError('already_exists', `${existing} already exists`, {
    hint: 'choose another directory with --out; to replace a certificate, use `stockade-certs renew`',
  });
};

const writeKey = (path: string, key: string): void =>
  writeNewFile({ path, content: Buffer.from(key) }, systemEffects);

const writePublic = (path: string, text: string): void =>
  writeNewFile({ path, content: Buffer.from(text), mode: publicFileMode }, systemEffects);

/** Issues and writes a certificate, for a new key unless one is given. Keeps a trust file. */
const issue = (
  directory: AuthorityDirectory,
  holder: Holder,
  { out, host: hosts = [], days, node: nodeName }: IssueOptions,
  publicKey?: KeyObject,
): Report => {
  const key = publicKey === undefined ? newPrivateKey() : '';
  const paths = prepareOutput(holder, out, key === '' ? ['certificate'] : ['key', 'certificate']);
  const certificate = directory.issue(holder, publicKey ?? createPublicKey(key), {
    hosts,
    days,
    node: nodeName,
  });
  if (key !== '') writeKey(paths.key, key);
  writePublic(paths.certificate, certificate);
  const trust = directory.trust(profiles[holder.kind].ca);
  if (!exists(paths.trust)) writePublic(paths.trust, trust);
  const isTrustCurrent = readPemFile(paths.trust) === trust;
  const files = { certificate: paths.certificate, key: key === '' ? undefined : paths.key };
  return {
    ...issuedReport(formatHolder(holder), { ...files, trust: paths.trust }, certificate),
    advice: isTrustCurrent
      ? []
      : [`kept the existing ${paths.trust}, which differs from the CA's trust file`],
  };
};

const issueWithKey = (holder: Holder, options: IssueOptions): void =>
  printReport(options, issue(openAuthority(options), holder, options));

export const node = signingCommand('node', '365')
  .description('create a key and certificate for a node')
  .argument('<NAME>', 'the name of the node', nodeNameFrom)
  .addOption(hostOption().makeOptionMandatory())
  .addOption(outOption)
  .addHelpText('after', '\nExample: stockade-certs node n1 --host n1.example.com --host 10.0.0.1')
  .action((name, options) => issueWithKey({ kind: 'node', name }, options));

export const https = signingCommand('https', '365')
  .description('create a key and certificate for an HTTPS server, named after its first host')
  .addOption(hostOption().makeOptionMandatory())
  .addOption(nodeOption)
  .addOption(outOption)
  .addHelpText(
    'after',
    '\nExample: stockade-certs https --host n1.example.com --node n1 --out certs/n1',
  )
  .action((options) => issueWithKey({ kind: 'https', name: options.host[0] ?? '' }, options));

export const client = signingCommand('client', '30, at most 90')
  .description('create a key and certificate for a user')
  .argument('<USER>', 'the name of the user', userNameFrom)
  .addOption(outOption)
  .addHelpText('after', '\nExample: stockade-certs client ada --days 7')
  .action((name, options) => issueWithKey({ kind: 'user', name }, options));

export const csr = new Command('csr')
  .description('create a key and a certificate signing request')
  .argument('<HOLDER>', 'node:NAME, user:NAME or https:HOST', parseHolder)
  .requiredOption('--cluster <ID>', 'cluster ID (32 hexadecimal digits)', clusterIdFrom)
  .addOption(hostOption())
  .option('--key <FILE>', 'use this key instead of generating one')
  .addOption(outOption)
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade-certs csr node:n2 --cluster ID --host n2.example.com')
  .action((holder, options) => {
    const { cluster, host: hosts = [], key: keyFile } = options;
    const key =
      keyFile === undefined ? newPrivateKey() : readPrivatePem(keyFile, systemEffects.files);
    const request = createCsr(holder, cluster, hosts, key);
    const paths = prepareOutput(holder, options.out, keyFile ? ['request'] : ['key', 'request']);
    if (keyFile === undefined) writeKey(paths.key, key);
    writePublic(paths.request, request);
    const name = formatHolder(holder);
    const files = { request: paths.request, key: keyFile ?? paths.key };
    const keyPin = publicKeyPinOf(createPublicKey(key));
    const hostOptions = hosts.map((host) => ` --host ${host}`).join('');
    printReport(options, {
      data: { holder: name, ...files, keyPin },
      lines: formatFields(name, { ...files, 'key pin': keyPin }),
      advice: [
        `next, on the machine with the CA: \`stockade-certs sign ${paths.request} --as ${name}${hostOptions}\``,
      ],
    });
  });

export const sign = signingCommand('sign', '365, 30 for users')
  .description('issue a certificate for the key in a CSR; the name and hosts come from the options')
  .argument('<FILE>', 'the CSR')
  .requiredOption('--as <HOLDER>', 'node:NAME, user:NAME or https:HOST', parseHolder)
  .addOption(hostOption())
  .addOption(nodeOption)
  .addOption(outOption)
  .addHelpText(
    'after',
    '\nExample: stockade-certs sign node.csr --as node:n2 --host n2.example.com',
  )
  .action((file, options, command) => {
    const { as: holder, host: named = [] } = options;
    if (holder.kind === 'node' && named.length === 0) command.error('--host is required');
    if (holder.kind === 'user' && named.length > 0) {
      command.error('--host does not apply to user certificates');
    }
    const directory = openAuthority(options);
    const requested = validateCsr(readPemFile(file), holder, directory.cluster);
    const host = holder.kind === 'https' ? [holder.name, ...named] : named;
    const { advice = [], ...report } = issue(
      directory,
      holder,
      { ...options, host },
      requested.publicKey,
    );
    const ignored = requested.hosts.filter((one) => !host.includes(one)).join(', ');
    const note =
      ignored === '' ? [] : [`requested but not included in the certificate: ${ignored}`];
    printReport(options, { ...report, advice: [...advice, ...note] });
  });
