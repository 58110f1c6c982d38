// `node`, `https` and `client` generate a key and issue its certificate. `csr` and `sign` do the
// same in two steps, so that the key never leaves the machine that uses it.
import { readTrustBundle } from '#certs-tool/ca/directory.ts';
import {
  createLeafFiles,
  defaultDirectory,
  issueAndRecord,
  type LeafPaths,
  leafPaths,
  type RecordedCertificate,
  refuseExistingLeaf,
} from '#certs-tool/ca/issuance.ts';
import { formatDate, formatFields } from '#certs-tool/messages.ts';
import { createCsr, validateCsr } from '#certs-tool/pki/csr.ts';
import { authorityKindOf, formatHolder, type Holder, parseHolder } from '#certs-tool/pki/holder.ts';
import { type Machine, publicMode, secretMode } from '#certs-tool/system.ts';
import { parsePublicKey, publicKeyPinOf } from '#certs-tool/x509/key-pair.ts';
import { CodedError } from '#errors.ts';
import { nodeNameFrom, userNameFrom } from '#identity/names.ts';
import {
  authorityOption,
  type Command,
  type CommandInput,
  clusterOption,
  createPassphraseReader,
  daysOption,
  hostOption,
  openSelectedAuthority,
  outOption,
  parseClusterOption,
  parseDaysOption,
  passphraseOption,
  type Report,
  usageError,
} from './command.ts';

const issuedReport = (
  holder: Holder,
  paths: LeafPaths,
  { key, cert, keyPin }: RecordedCertificate,
  advice: readonly string[] = [],
): Report => {
  const summary = {
    holder: formatHolder(holder),
    certificate: paths.certificate,
    ...(key === undefined ? {} : { key: paths.key }),
    trust: paths.trust,
    serial: cert.serial,
    keyPin,
    notAfter: cert.notAfter,
  };
  return {
    data: summary,
    lines: formatFields(summary.holder, {
      certificate: summary.certificate,
      key: summary.key,
      trust: summary.trust,
      serial: summary.serial,
      'key pin': keyPin,
      'valid until': formatDate(cert.notAfter),
    }),
    advice,
  };
};

const issue = (holder: Holder, input: CommandInput, machine: Machine): Report => {
  const validDays = parseDaysOption(input);
  const directory = openSelectedAuthority(input, machine);
  const outDirectory = input.text('out') ?? defaultDirectory(holder);
  const paths = leafPaths(outDirectory, holder);
  machine.files.ensureDirectory(outDirectory);
  refuseExistingLeaf(paths, true, machine);
  const issued = issueAndRecord(
    holder,
    {
      hosts: input.texts('host'),
      validDays,
      publicKey: undefined,
      passphrase: createPassphraseReader(input, machine),
    },
    directory,
    machine,
  );
  const trust = readTrustBundle(directory, authorityKindOf(holder), machine);
  const advice = createLeafFiles(paths, { ...issued, trust }, machine);
  return issuedReport(holder, paths, issued, advice);
};

const requireHosts = (input: CommandInput): readonly string[] => {
  const hosts = input.texts('host');
  if (hosts.length === 0) throw usageError('--host is required', input.command);
  return hosts;
};

const options = {
  authority: authorityOption,
  out: outOption,
  'passphrase-file': passphraseOption,
} as const;

export const node: Command = {
  name: 'node',
  parameters: 'NAME --host HOST ...',
  summary: 'create a key and certificate for a node',
  example: 'node n1 --host n1.example.com --host 10.0.0.1',
  failure: 'no certificate was issued',
  argument: '<NAME>',
  options: { host: hostOption, days: daysOption('lifetime (default: 365, ±10%)'), ...options },
  run: (input, machine) => {
    requireHosts(input);
    return issue({ kind: 'node', name: nodeNameFrom(input.args[0] ?? '') }, input, machine);
  },
};

export const https: Command = {
  name: 'https',
  parameters: '--host HOST ...',
  summary: 'create a key and certificate for an HTTPS server',
  example: 'https --host n1.example.com --host 10.0.0.1 --out certs/n1',
  failure: 'no certificate was issued',
  options: {
    host: { ...hostOption, help: 'DNS name or IP address that clients connect to (repeatable)' },
    days: daysOption('lifetime (default: 365, ±10%)'),
    ...options,
    out: { ...outOption, help: 'output directory (default: certs/HOST, using the first host)' },
  },
  run: (input, machine) =>
    issue(parseHolder(`https:${requireHosts(input)[0] ?? ''}`), input, machine),
};

export const client: Command = {
  name: 'client',
  parameters: 'USER',
  summary: 'create a key and certificate for a user',
  example: 'client ada --days 7',
  failure: 'no certificate was issued',
  argument: '<USER>',
  options: { days: daysOption('lifetime (default: 30, at most 90)'), ...options },
  run: (input, machine) =>
    issue({ kind: 'user', name: userNameFrom(input.args[0] ?? '') }, input, machine),
};

const requireOption = <Value>(
  value: Value | undefined,
  option: string,
  { command }: CommandInput,
): Value => {
  if (value !== undefined) return value;
  throw usageError(`--${option} is required`, command);
};

export const csr: Command = {
  name: 'csr',
  parameters: 'HOLDER --cluster ID',
  summary: 'create a key and a certificate signing request for node:NAME, user:NAME or https:HOST',
  example: 'csr node:n2 --cluster 0123456789abcdef0123456789abcdef --host n2.example.com',
  failure: 'cannot create the request',
  argument: '<HOLDER>',
  options: {
    cluster: clusterOption,
    host: { ...hostOption, help: 'host to request (repeatable)' },
    key: { value: 'FILE', help: 'use this key instead of generating one' },
    out: outOption,
  },
  run: (input, machine) => {
    const holder = parseHolder(input.args[0] ?? '');
    const cluster = requireOption(parseClusterOption(input), 'cluster', input);
    const outDirectory = input.text('out') ?? defaultDirectory(holder);
    const paths = leafPaths(outDirectory, holder);
    const keyFile = input.text('key');
    const { request, key } = createCsr({
      cluster,
      holder,
      hosts: input.texts('host'),
      ...(keyFile === undefined ? {} : { key: machine.files.readSecret(keyFile) }),
    });
    machine.files.ensureDirectory(outDirectory);
    machine.files.createAll([
      ...(keyFile === undefined ? [{ path: paths.key, text: key, mode: secretMode }] : []),
      { path: paths.request, text: request, mode: publicMode },
    ]);
    const summary = {
      holder: formatHolder(holder),
      request: paths.request,
      key: keyFile ?? paths.key,
      keyPin: publicKeyPinOf(parsePublicKey(key)),
    };
    return {
      data: summary,
      lines: formatFields(summary.holder, {
        request: summary.request,
        key: summary.key,
        'key pin': summary.keyPin,
      }),
      advice: [
        `next, on the machine with the CA: \`stockade-certs sign ${[
          paths.request,
          `--as ${summary.holder}`,
          ...input.texts('host').map((host) => `--host ${host}`),
        ].join(' ')}\``,
      ],
    };
  },
};

export const sign: Command = {
  name: 'sign',
  parameters: 'FILE --as HOLDER',
  summary: 'issue a certificate for the key in a CSR; the name and hosts come from the options',
  example: 'sign node.csr --as node:n2 --host n2.example.com --out certs/n2',
  failure: 'no certificate was issued',
  argument: '<FILE>',
  options: {
    as: { value: 'HOLDER', help: 'node:NAME, user:NAME or https:HOST' },
    host: { ...hostOption, help: 'host to certify (repeatable)' },
    days: daysOption('lifetime (default: 365 ±10%, 30 for users)'),
    authority: authorityOption,
    out: outOption,
    'passphrase-file': passphraseOption,
  },
  run: (input, machine) => {
    const [file = ''] = input.args;
    const holder = parseHolder(requireOption(input.text('as'), 'as', input));
    const directory = openSelectedAuthority(input, machine);
    const hosts = input.texts('host');
    if (holder.kind === 'node' && hosts.length === 0)
      throw usageError('--host is required', input.command);
    if (holder.kind === 'user' && hosts.length > 0) {
      throw usageError('--host does not apply to user certificates', input.command);
    }
    const result = validateCsr(machine.files.readText(file), holder, directory.cluster);
    if (result.kind === 'refused') {
      throw new CodedError(
        'certificate_invalid',
        `the request is refused (${result.reason}): ${result.message}`,
        {
          hint: 'ask for a new request created with `stockade-certs csr`, and compare the key pins',
        },
      );
    }
    const outDirectory = input.text('out') ?? defaultDirectory(holder);
    const paths = leafPaths(outDirectory, holder);
    machine.files.ensureDirectory(outDirectory);
    refuseExistingLeaf(paths, false, machine);
    const issued = issueAndRecord(
      holder,
      {
        hosts: holder.kind === 'https' ? [holder.name, ...hosts] : hosts,
        validDays: parseDaysOption(input),
        publicKey: result.publicKey,
        passphrase: createPassphraseReader(input, machine),
      },
      directory,
      machine,
    );
    const trust = readTrustBundle(directory, authorityKindOf(holder), machine);
    const certifiedHosts = issued.cert.extensions.hosts;
    const ignoredHosts = result.hosts.filter((host) => !certifiedHosts.includes(host));
    return issuedReport(holder, paths, issued, [
      ...createLeafFiles(paths, { ...issued, trust }, machine),
      ...(ignoredHosts.length === 0
        ? []
        : [`requested but not included in the certificate: ${ignoredHosts.join(', ')}`]),
    ]);
  },
};
