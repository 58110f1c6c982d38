// `ca new` creates the CAs of a cluster.
import { Command } from '@commander-js/extra-typings';
import { clusterIdFrom } from '#base/identity/names.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import { authorityKinds } from '#security/tls/certificate.ts';
import { kindOption, readPassphrase, signingCommand } from './options.ts';
import { formatDate, formatFields, printReport } from './report.ts';

const caNew = signingCommand('new', '1825')
  .description('create the peer CA (for nodes) and the client CA (for HTTPS servers and users)')
  .addOption(kindOption)
  .option('--cluster <ID>', 'cluster ID (default: random)', clusterIdFrom)
  .addHelpText('after', '\nExample: stockade-certs ca new --passphrase-file passphrase.txt')
  .action((options) => {
    const { authority: path, cluster, days } = options;
    const passphrase = readPassphrase(options.passphraseFile);
    const kinds = options.kind === undefined ? authorityKinds : [options.kind];
    const directory = AuthorityDirectory.create(path, { kinds, cluster, days, passphrase });
    const sealed = passphrase !== undefined;
    const authorities = kinds.map((kind) => ({
      kind,
      certificate: directory.trustPath(kind),
      key: directory.generationPath(kind, 1, 'key'),
      sealed,
      notAfter: parseCertificate(directory.certificate(kind)).validToDate,
    }));
    printReport(options, {
      data: { cluster: directory.cluster, authorities },
      lines: [
        `cluster ${directory.cluster}`,
        ...authorities.flatMap(({ kind, certificate, key, notAfter }) =>
          formatFields(`${kind} CA`, {
            certificate,
            key: sealed ? `${key} (encrypted)` : key,
            'valid until': formatDate(notAfter),
          }),
        ),
      ],
      advice: [
        `back up ${path}`,
        ...(sealed ? [] : ['the CA keys are not protected by a passphrase']),
        'next: `stockade-certs node NAME --host HOST`',
      ],
    });
  });

export const ca = new Command('ca').description('create the CAs: `ca new`').addCommand(caNew);
