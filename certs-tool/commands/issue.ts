// `node`, `https` and `client`: a new key and its certificate for one holder.
import { trustText } from '#certs-tool/ca/directory.ts';
import {
  createLeafFiles,
  defaultFolder,
  type IssuedFor,
  issueFor,
  type LeafPaths,
  leafPaths,
  refuseExistingLeaf,
} from '#certs-tool/ca/issuance.ts';
import { dateText, fields } from '#certs-tool/messages.ts';
import { createRequest, judgeRequest } from '#certs-tool/pki/csr.ts';
import { authorityKindOf, type Holder, holderFrom, holderText } from '#certs-tool/pki/holder.ts';
import { publicMode, secretMode } from '#certs-tool/system.ts';
import { publicKeyFrom, publicKeyPinOf } from '#certs-tool/x509/key-pair.ts';
import { CodedError } from '#errors.ts';
import { nodeNameFrom } from '#identity/node-name.ts';
import { userNameFrom } from '#identity/user-name.ts';
import {
  authorityFolderFrom,
  authorityOption,
  type Command,
  clusterFrom,
  clusterOption,
  daysFrom,
  daysOption,
  hostOption,
  type Machine,
  outOption,
  passphraseFrom,
  passphraseOption,
  type Report,
  type Typed,
  usageError,
} from './command.ts';

/** What an issued certificate is reported as. */
export const issuedReport = (
  holder: Holder,
  paths: LeafPaths,
  { key, view, keyPin }: IssuedFor,
  advice: readonly string[] = [],
): Report => {
  const made = {
    holder: holderText(holder),
    certificate: paths.certificate,
    ...(key === undefined ? {} : { key: paths.key }),
    trust: paths.trust,
    serial: view.serial,
    keyPin,
    notAfter: view.notAfter,
  };
  return {
    data: made,
    lines: fields(made.holder, {
      certificate: made.certificate,
      key: made.key,
      trust: made.trust,
      serial: made.serial,
      'key pin': keyPin,
      'valid until': dateText(view.notAfter),
    }),
    advice,
  };
};

const issue = (holder: Holder, typed: Typed, machine: Machine): Report => {
  const validDays = daysFrom(typed);
  const folder = authorityFolderFrom(typed, machine);
  const out = typed.text('out') ?? defaultFolder(holder);
  const paths = leafPaths(out, holder);
  machine.files.makeFolder(out);
  refuseExistingLeaf(paths, true, machine);
  const issued = issueFor(
    holder,
    {
      hosts: typed.texts('host'),
      validDays,
      publicKey: undefined,
      passphrase: passphraseFrom(typed, machine),
    },
    folder,
    machine,
  );
  const trust = trustText(folder, authorityKindOf(holder), machine);
  const advice = createLeafFiles(paths, { ...issued, trust }, machine);
  return issuedReport(holder, paths, issued, advice);
};

const requiredHosts = (typed: Typed): readonly string[] => {
  const hosts = typed.texts('host');
  if (hosts.length === 0) throw usageError('--host is missing', typed.command);
  return hosts;
};

const options = {
  authority: authorityOption,
  out: outOption,
  'passphrase-file': passphraseOption,
} as const;

/** A node's certificate, from the peer CA. */
export const node: Command = {
  name: 'node',
  parameters: 'NAME --host HOST ...',
  summary: "make a node's key and certificate",
  example: 'node n1 --host n1.example.com --host 10.0.0.1',
  failure: 'no certificate was issued',
  words: { min: 1, max: 1 },
  options: { host: hostOption, days: daysOption('lifetime (default 365, ±10%)'), ...options },
  run: (typed, machine) => {
    requiredHosts(typed);
    return issue({ kind: 'node', name: nodeNameFrom(typed.words[0] ?? '') }, typed, machine);
  },
};

/** An HTTPS server's certificate, from the client CA. */
export const https: Command = {
  name: 'https',
  parameters: '--host HOST ...',
  summary: "make an HTTPS server's key and certificate",
  example: 'https --host n1.example.com --host 10.0.0.1 --out certs/n1',
  failure: 'no certificate was issued',
  words: { min: 0, max: 0 },
  options: {
    host: { ...hostOption, help: 'what clients type: DNS name or IP address; repeat for more' },
    days: daysOption('lifetime (default 365, ±10%)'),
    ...options,
    out: { ...outOption, help: 'where the files go (default certs/HOST, the first)' },
  },
  run: (typed, machine) =>
    issue(holderFrom(`https:${requiredHosts(typed)[0] ?? ''}`), typed, machine),
};

/** A user's certificate, from the client CA. */
export const client: Command = {
  name: 'client',
  parameters: 'USER',
  summary: "make a user's key and certificate",
  example: 'client ada --days 7',
  failure: 'no certificate was issued',
  words: { min: 1, max: 1 },
  options: { days: daysOption('lifetime (default 30, at most 90)'), ...options },
  run: (typed, machine) =>
    issue({ kind: 'user', name: userNameFrom(typed.words[0] ?? '') }, typed, machine),
};

// `csr` and `sign`: the key stays where it was made, only the request and the certificate travel.

const required = <Value>(value: Value | undefined, option: string, { command }: Typed): Value => {
  if (value !== undefined) return value;
  throw usageError(`--${option} is missing`, command);
};

/** A key and a request for it, on the machine that will use them. */
export const csr: Command = {
  name: 'csr',
  parameters: 'HOLDER --cluster ID',
  summary:
    'make a key and a certificate request for it, here; HOLDER is node:NAME, user:NAME or https:HOST',
  example: 'csr node:n2 --cluster 0123456789abcdef0123456789abcdef --host n2.example.com',
  failure: 'no request was made',
  words: { min: 1, max: 1 },
  options: {
    cluster: clusterOption,
    host: { ...hostOption, help: 'host to ask for; repeat for more' },
    key: { type: 'string', value: 'FILE', help: 'use this key instead of making one' },
    out: outOption,
  },
  run: (typed, machine) => {
    const holder = holderFrom(typed.words[0] ?? '');
    const cluster = required(clusterFrom(typed), 'cluster', typed);
    const out = typed.text('out') ?? defaultFolder(holder);
    const paths = leafPaths(out, holder);
    const keyFile = typed.text('key');
    const { request, key } = createRequest({
      cluster,
      holder,
      hosts: typed.texts('host'),
      ...(keyFile === undefined ? {} : { key: machine.files.readSecret(keyFile) }),
    });
    machine.files.makeFolder(out);
    machine.files.createAll([
      ...(keyFile === undefined ? [{ path: paths.key, text: key, mode: secretMode }] : []),
      { path: paths.request, text: request, mode: publicMode },
    ]);
    const made = {
      holder: holderText(holder),
      request: paths.request,
      key: keyFile ?? paths.key,
      keyPin: publicKeyPinOf(publicKeyFrom(key)),
    };
    return {
      data: made,
      lines: fields(made.holder, { request: made.request, key: made.key, 'key pin': made.keyPin }),
      advice: [
        `next, where the CA is: \`stockade-certs sign ${[
          paths.request,
          `--as ${made.holder}`,
          ...typed.texts('host').map((host) => `--host ${host}`),
        ].join(' ')}\``,
      ],
    };
  },
};

/** A certificate for the key in a request. */
export const sign: Command = {
  name: 'sign',
  parameters: 'FILE --as HOLDER',
  summary:
    'issue for the key in a request; name and hosts are yours to give, none is taken from the request',
  example: 'sign node.csr --as node:n2 --host n2.example.com --out certs/n2',
  failure: 'no certificate was issued',
  words: { min: 1, max: 1 },
  options: {
    as: { type: 'string', value: 'HOLDER', help: 'node:NAME, user:NAME or https:HOST' },
    host: { ...hostOption, help: 'host to certify; repeat for more' },
    days: daysOption('lifetime (default 365 ±10%, a user 30)'),
    authority: authorityOption,
    out: outOption,
    'passphrase-file': passphraseOption,
  },
  run: (typed, machine) => {
    const [file = ''] = typed.words;
    const holder = holderFrom(required(typed.text('as'), 'as', typed));
    const folder = authorityFolderFrom(typed, machine);
    const given = typed.texts('host');
    if (holder.kind === 'node' && given.length === 0)
      throw usageError('--host is missing', typed.command);
    if (holder.kind === 'user' && given.length > 0) {
      throw usageError('a user has no --host', typed.command);
    }
    const verdict = judgeRequest(machine.files.readText(file), holder, folder.cluster);
    if (verdict.kind === 'refused') {
      throw new CodedError(
        'certificate_invalid',
        `the request is refused (${verdict.reason}): ${verdict.why}`,
        { hint: 'ask its sender for a new one made with `stockade-certs csr`; compare key pins' },
      );
    }
    const out = typed.text('out') ?? defaultFolder(holder);
    const paths = leafPaths(out, holder);
    machine.files.makeFolder(out);
    refuseExistingLeaf(paths, false, machine);
    const issued = issueFor(
      holder,
      {
        hosts: holder.kind === 'https' ? [holder.name, ...given] : given,
        validDays: daysFrom(typed),
        publicKey: verdict.publicKey,
        passphrase: passphraseFrom(typed, machine),
      },
      folder,
      machine,
    );
    const trust = trustText(folder, authorityKindOf(holder), machine);
    const certified = issued.view.extensions.hosts;
    const ignored = verdict.hosts.filter((host) => !certified.includes(host));
    return issuedReport(holder, paths, issued, [
      ...createLeafFiles(paths, { ...issued, trust }, machine),
      ...(ignored.length === 0
        ? []
        : [`the request also asked for ${ignored.join(', ')}: not certified`]),
    ]);
  },
};
