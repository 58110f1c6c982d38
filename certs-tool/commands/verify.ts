// `verify`: whether what lies in a folder is what a server may start with.

import { createPrivateKey } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { leafPaths } from '#certs-tool/ca/issuance.ts';
import { dateText, foreignText } from '#certs-tool/messages.ts';
import { revocationListFrom } from '#certs-tool/pki/crl.ts';
import { type Holder, holderOf, holderText } from '#certs-tool/pki/holder.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import { leafProblems, type Problem } from '#certs-tool/pki/validate-leaf.ts';
import { type CertificateView, certificatesFrom } from '#certs-tool/x509/certificate.ts';
import { pemBlocksFrom } from '#certs-tool/x509/der.ts';
import { dayMs } from '#certs-tool/x509/profile.ts';
import { CodedError } from '#errors.ts';
import { type Command, type Machine, type Report, type Typed, usageError } from './command.ts';

interface Finding {
  readonly path: string;
  readonly holder?: string;
  readonly problems: readonly Problem[];
}

const reasonOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

const keyProblems = (path: string, view: CertificateView, machine: Machine): readonly Problem[] => {
  const state = machine.files.stateOf(path);
  if (state === undefined) return [{ code: 'key_missing', why: `there is no ${path}` }];
  try {
    const key = createPrivateKey(machine.files.readSecret(path));
    return view.certificate.checkPrivateKey(key)
      ? []
      : [{ code: 'key_mismatch', why: `${path} is not its key` }];
  } catch (error) {
    const exposed = error instanceof CodedError && error.code === 'file_permissions';
    const odd = state.kind !== 'file';
    if (exposed || odd) {
      const why = odd ? `${path} is a link or no regular file` : reasonOf(error);
      return [{ code: 'key_exposed', why }];
    }
    return [{ code: 'unreadable', why: `${path} cannot be read as a key` }];
  }
};

/**
 * CA certificates in files; what cannot be read is reported as a finding elsewhere.
 */
const trustIn = (paths: readonly string[], { files }: Machine): readonly CertificateView[] =>
  paths.flatMap((path) => {
    try {
      return certificatesFrom(files.readText(path)).filter(
        ({ extensions }) => extensions.authority,
      );
    } catch {
      return [];
    }
  });

/** Names under which a server looks for a certificate, and of which kind it has to be. */
const places: Readonly<Record<string, Holder['kind']>> = {
  'node.crt': 'node',
  'peer.crt': 'node',
  'https.crt': 'https',
};

const placeProblems = (path: string, holder: Holder): readonly Problem[] => {
  const wanted = places[basename(path)];
  if (wanted === undefined || wanted === holder.kind) return [];
  const why = `a server looks here for a ${wanted} certificate, this is one of ${holderText(holder)}`;
  return [{ code: 'wrong_place', why }];
};

/** Judged by the trust file that the holder's kind goes by, whatever other CAs lie about. */
const judgedByTrust = (
  path: string,
  view: CertificateView,
  holder: Holder | undefined,
  machine: Machine,
): readonly Problem[] => {
  const now = machine.now();
  if (holder === undefined) return leafProblems(view, [], now);
  const { trust } = leafPaths(dirname(path), holder);
  const missing = machine.files.stateOf(trust) === undefined;
  const problems = leafProblems(view, missing ? [] : trustIn([trust], machine), now);
  return missing
    ? [
        ...problems.filter(({ code }) => code !== 'unknown_issuer'),
        { code: 'trust_missing', why: `there is no ${trust}, which is to hold its CA` },
      ]
    : problems;
};

const leafFinding = (path: string, machine: Machine): Finding | undefined => {
  let view: CertificateView | undefined;
  try {
    [view] = certificatesFrom(machine.files.readText(path));
  } catch (error) {
    return { path, problems: [{ code: 'unreadable', why: reasonOf(error) }] };
  }
  if (view === undefined || view.extensions.authority) return undefined;
  const holder = holderOf(view)?.holder;
  return {
    path,
    ...(holder === undefined ? {} : { holder: holderText(holder) }),
    problems: [
      ...judgedByTrust(path, view, holder, machine),
      ...(holder === undefined ? [] : placeProblems(path, holder)),
      ...keyProblems(`${path.replace(/\.crt$/, '')}.key`, view, machine),
    ],
  };
};

const holdsAuthorityKey = (
  path: string,
  trust: readonly CertificateView[],
  { files }: Machine,
): boolean => {
  try {
    const text = files.readText(path);
    if (isSealedKey(text)) return true;
    const key = createPrivateKey(text);
    return trust.some(({ certificate }) => certificate.checkPrivateKey(key));
  } catch {
    return false;
  }
};

const folderFinding = (
  path: string,
  names: readonly string[],
  trust: readonly CertificateView[],
  machine: Machine,
): Finding => {
  const mode = machine.files.stateOf(path)?.mode ?? 0;
  const exposed: Problem = { code: 'folder_exposed', why: 'others can change what is in it' };
  const keys = names
    .filter((name) => name.endsWith('.key'))
    .map((name) => join(path, name))
    .filter((key) => holdsAuthorityKey(key, trust, machine));
  return {
    path,
    problems: [
      ...((mode & 0o022) === 0 ? [] : [exposed]),
      ...keys.map((key) => ({
        code: 'authority_key_present' as const,
        why: `${key} is the key of a CA and does not belong on a server`,
      })),
    ],
  };
};

const runVerify = (typed: Typed, machine: Machine): Report => {
  const [folder = ''] = typed.words;
  if (machine.files.stateOf(folder)?.kind !== 'folder') {
    throw new CodedError('config_invalid', `${folder} is not a folder`, {
      hint: 'name the folder that holds a certificate, its key and the CA',
    });
  }
  const names = machine.files.namesIn(folder);
  const paths = names.filter((name) => name.endsWith('.crt')).map((name) => join(folder, name));
  const trust = trustIn(paths, machine);
  const leaves = paths
    .map((path) => leafFinding(path, machine))
    .filter((finding) => finding !== undefined);
  if (leaves.length === 0) {
    throw new CodedError('config_invalid', `${folder} holds no certificate of a holder`, {
      hint: 'name the folder that holds a certificate, its key and the CA',
    });
  }
  const findings = [...leaves, folderFinding(folder, names, trust, machine)].filter(
    ({ holder, problems }) => holder !== undefined || problems.length > 0,
  );
  return {
    data: findings,
    lines: findings.flatMap(({ path, holder, problems }) => [
      [path, holder, problems.length === 0 ? 'in order' : undefined].filter(Boolean).join('  '),
      ...problems.map(({ code, why }) => `  ${code}: ${why}`),
    ]),
    exit: findings.some(({ problems }) => problems.length > 0) ? 1 : 0,
  };
};

/** Checks a folder as a server's start would. */
export const verify: Command = {
  name: 'verify',
  parameters: 'DIR',
  summary: 'check what a server would start with: chain, dates, names, purposes, keys, permissions',
  example: 'verify certs/n1',
  failure: 'nothing was checked',
  words: { min: 1, max: 1 },
  options: {},
  run: runVerify,
};

// `check`: for cron. Tells which certificates and revocation lists end soon.

const warnDefault = '30d';

/**
 * Folders are searched this deep: certs, a holder's folder in it, and one more. Links to folders
 * are followed, so this also ends those that lead back.
 */
const depthMax = 3;

const warnMs = (typed: Typed): number => {
  const text = typed.text('warn') ?? warnDefault;
  const [, count, unit] = /^([0-9]{1,4})(d|h)$/.exec(text) ?? [];
  if (count === undefined) {
    throw usageError(
      `--warn is a number of days or hours like 30d or 12h, not ${text}`,
      typed.command,
    );
  }
  return Number(count) * (unit === 'd' ? dayMs : dayMs / 24);
};

const filesAt = (path: string, depth: number, machine: Machine): string[] => {
  if (!machine.files.leadsToFolder(path)) return [path];
  return machine.files.namesIn(path).flatMap((name) => {
    const inner = join(path, name);
    if (machine.files.leadsToFolder(inner))
      return depth < depthMax ? filesAt(inner, depth + 1, machine) : [];
    return /\.(crt|pem|crl)$/.test(name) ? [inner] : [];
  });
};

interface End {
  readonly path: string;
  readonly what: string;
  readonly end: Date;
}

const endsIn = (path: string, { files }: Machine): End[] => {
  const text = files.readText(path);
  const lists = pemBlocksFrom(text).filter(({ label }) => label === 'X509 CRL');
  if (lists.length > 0) {
    return lists.map((block) => ({
      path,
      what: 'revocation list',
      end: revocationListFrom(block).nextUpdate,
    }));
  }
  return certificatesFrom(text).map(({ subject, notAfter }) => ({
    path,
    what: foreignText(subject.commonName ?? 'no common name'),
    end: notAfter,
  }));
};

const runCheck = (typed: Typed, machine: Machine): Report => {
  const [now, warn] = [machine.now().getTime(), warnMs(typed)];
  const paths = typed.words.length === 0 ? ['certs'] : typed.words;
  const ends = paths
    .flatMap((path) => filesAt(path, 1, machine))
    .flatMap((path) => endsIn(path, machine));
  if (ends.length === 0) {
    throw new CodedError('config_invalid', `there is no certificate in ${paths.join(', ')}`, {
      hint: 'name the files or folders to check',
    });
  }
  const rows = ends.map((end) => {
    const left = end.end.getTime() - now;
    const state = left > warn ? 'ok' : left > 0 ? 'soon' : 'expired';
    return { ...end, daysLeft: Math.floor(left / dayMs), state } as const;
  });
  return {
    data: rows,
    lines: rows.map(
      ({ path, what, end, daysLeft, state }) =>
        `${state.padEnd(7)} ${String(daysLeft).padStart(5)} days  ${dateText(end)}  ${path}  ${what}`,
    ),
    exit: rows.some(({ state }) => state !== 'ok') ? 1 : 0,
    advice: rows.some(({ state }) => state !== 'ok')
      ? ['renew with `stockade-certs renew`; a CA with `rotate`; a list with `crl`']
      : [],
  };
};

/** Tells what ends soon. */
export const check: Command = {
  name: 'check',
  parameters: '[FILE|DIR ...]',
  summary: 'tell which certificates and revocation lists end soon: exit status 1 when one does',
  example: 'check --warn 30d certs',
  failure: 'nothing was checked',
  words: { min: 0, max: 1000 },
  options: {
    warn: {
      type: 'string',
      value: 'TIME',
      help: `how soon is soon: 30d, 12h (default ${warnDefault})`,
    },
  },
  run: runCheck,
};
