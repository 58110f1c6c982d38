// Builds a root file system of Debian for arm64 from the host's apt sources. Packages are only
// unpacked, so this needs no emulator, and changes nothing in the host's package database.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const packages = [
  'base-files',
  'base-passwd',
  'bash',
  'coreutils',
  'curl',
  'dash',
  'dbus',
  'grep',
  'gzip',
  'jq',
  'libatomic1',
  'libc-bin',
  'libstdc++6',
  // It has NVMe and ext4 built in, and so boots without an initramfs.
  'linux-image-cloud-arm64',
  'login',
  'mount',
  'passwd',
  'sqlite3',
  'systemd-sysv',
  'tar',
  'util-linux',
];

/** Returns the files of the packages and their dependencies. */
const download = (directory: string): string[] => {
  const archives = join(directory, 'archives');
  mkdirSync(join(archives, 'partial'), { recursive: true });
  mkdirSync(join(directory, 'lists', 'partial'), { recursive: true });
  writeFileSync(join(directory, 'status'), '');
  const options = [
    `Dir::State=${directory}`,
    `Dir::State::status=${join(directory, 'status')}`,
    `Dir::Cache=${directory}`,
    'APT::Architecture=arm64',
    'APT::Architectures=arm64',
    'APT::Install-Recommends=false',
  ].flatMap((option) => ['-o', option]);
  for (const command of [['update'], ['install', '--download-only', ...packages]])
    execFileSync('apt-get', ['-qq', ...options, ...command], { stdio: 'inherit' });
  return readdirSync(archives)
    .filter((name) => name.endsWith('.deb'))
    .map((name) => join(archives, name));
};

/** Does what the packages' install scripts would. */
const configure = (root: string): void => {
  const etc = join(root, 'etc');
  for (const name of ['passwd', 'group'])
    cpSync(join(root, 'usr/share/base-passwd', `${name}.master`), join(etc, name));
  cpSync(join(root, 'usr/share/libc-bin/nsswitch.conf'), join(etc, 'nsswitch.conf'));
  writeFileSync(join(etc, 'hosts'), '127.0.0.1 localhost n1.example.com\n');
  writeFileSync(join(etc, 'machine-id'), '');
  // It includes files that an install script generates.
  writeFileSync(join(etc, 'pam.d/other'), '');
};

/** Creates the directory `root`, with the kernel in its `boot`. @throws if a program fails */
export const buildDebian = (root: string): void => {
  for (const name of ['bin', 'sbin', 'lib']) {
    mkdirSync(join(root, 'usr', name), { recursive: true });
    symlinkSync(join('usr', name), join(root, name));
  }
  const downloads = join(root, 'downloads');
  const unpack = 'dpkg-deb --fsys-tarfile "$0" | tar -x --keep-directory-symlink';
  for (const file of download(downloads))
    execFileSync('bash', ['-o', 'pipefail', '-c', unpack, file], { cwd: root });
  rmSync(downloads, { recursive: true });
  configure(root);
};
