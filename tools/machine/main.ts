// Tests the archive on an emulated arm64 machine with Debian and systemd, without a network.
// checks.sh runs in it. Needs root on Debian, with qemu-system-arm and e2fsprogs.
//
//   npm run test:machine
//
// Delete build/machine to get newer Debian packages.
import { execFileSync, spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { buildDebian } from './debian.ts';

const emulator = 'qemu-system-aarch64';
const runMsMax = 60 * 60_000;
/** They would take most of the time of a boot. */
const needlessUnits = ['udevd', 'udev-trigger', 'tmpfiles-setup', 'journal-flush', 'update-utmp'];

const repository = join(import.meta.dirname, '..', '..');
const directory = join(repository, 'build', 'machine');
const staging = join(directory, 'staging');
const disk = join(directory, 'disk.img');
const consoleLog = join(directory, 'console.log');

const report = (text: string): void => {
  process.stdout.write(`${process.uptime().toFixed(0).padStart(5)} s  ${text}\n`);
};

const run = (program: string, ...args: readonly string[]): void => {
  execFileSync(program, args, { cwd: repository, stdio: ['ignore', 'ignore', 'inherit'] });
};

/** The root file system, which is built again when its recipe changes. */
const cachedDebian = (): string => {
  const recipe = readFileSync(join(import.meta.dirname, 'debian.ts'));
  const debian = join(directory, `debian-${hash('sha256', recipe).slice(0, 8)}`);
  if (existsSync(debian)) return debian;
  report('downloading and unpacking Debian');
  rmSync(directory, { recursive: true, force: true });
  buildDebian(staging);
  renameSync(staging, debian);
  return debian;
};

const buildDisk = (debian: string): void => {
  run('cp', '--archive', '--link', debian, staging);
  report('building the archive');
  run('npm', 'run', 'package', '--', '--only=arm64', `--output=${join(staging, 'root')}`);
  cpSync(join(import.meta.dirname, 'checks.sh'), join(staging, 'root/checks.sh'));
  const unit = 'checks.service';
  cpSync(join(import.meta.dirname, unit), join(staging, 'etc/systemd/system', unit));
  run('mke2fs', '-q', '-t', 'ext4', '-d', staging, disk, '4G');
  rmSync(staging, { recursive: true });
};

/** Runs the machine until it powers off. Resolves to whether all checks passed. */
const boot = async (debian: string): Promise<boolean> => {
  report(`booting; the console and the journal are in ${consoleLog}`);
  const kernel = readdirSync(join(debian, 'boot')).find((name) => name.startsWith('vmlinuz'));
  const kernelParameters = [
    'root=/dev/nvme0n1 rootwait rw console=ttyAMA0 loglevel=5 panic=-1',
    'systemd.unit=checks.service systemd.show_status=no systemd.journald.forward_to_console=yes',
    ...needlessUnits.map((name) => `systemd.mask=systemd-${name}.service`),
  ];
  const options = [
    ['-machine', 'virt', '-cpu', 'neoverse-n1', '-m', '3072', '-nodefaults', '-no-reboot'],
    ['-smp', String(Math.min(2, availableParallelism()))],
    ['-nic', 'none', '-display', 'none', '-serial', 'stdio'],
    ['-kernel', `${debian}/boot/${kernel}`, '-append', kernelParameters.join(' ')],
    ['-drive', `if=none,id=disk,format=raw,file=${disk}`, '-device', 'nvme,drive=disk,serial=1'],
  ];
  const machine = spawn(emulator, options.flat(), {
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: runMsMax,
  });
  process.once('SIGTERM', () => machine.kill());
  const exited = once(machine, 'exit');
  let hasPassed = false;
  for await (const line of createInterface(machine.stdout)) {
    appendFileSync(consoleLog, `${line}\n`);
    const text = / checks\[\d+\]: (.*)/.exec(line)?.[1];
    if (text !== undefined) report(text);
    if (text === 'all checks passed') hasPassed = true;
  }
  await exited;
  return hasPassed;
};

if (process.getuid?.() !== 0) throw new Error("run this as root, who must own the machine's files");
run(emulator, '--version');
for (const path of [staging, disk, consoleLog]) rmSync(path, { recursive: true, force: true });
const debian = cachedDebian();
buildDisk(debian);
if (await boot(debian)) rmSync(disk);
else {
  report(`failed; see ${consoleLog}`);
  process.exitCode = 1;
}
