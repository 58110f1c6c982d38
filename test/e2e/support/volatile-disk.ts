// A real file system whose power a test can cut. Needs root, mkfs.ext4 and loop devices.
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, renameSync, rmdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const imageBytes = 2 ** 30;
const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };

/** ext4 on a loop device. What the kernel has not written to the image is lost in a power cut. */
export class VolatileDisk {
  readonly #directory: string;
  readonly #image: string;

  /** Moves the content of `directory` to a new disk, which is mounted there. */
  constructor(directory: string) {
    this.#directory = directory;
    this.#image = `${directory}.image`;
    writeFileSync(this.#image, '');
    truncateSync(this.#image, imageBytes);
    const options = ['-q', '-E', 'lazy_journal_init=1', '-d', directory];
    execFileSync('mkfs.ext4', [...options, this.#image], { env });
    this.#mount();
    rmdirSync(join(directory, 'lost+found'));
    chmodSync(directory, 0o700);
    execFileSync('sync', ['--file-system', directory], { env });
  }

  /** Call it when no process writes any more. The disk is mounted again, as after a reboot. */
  cutPower(): void {
    const copy = `${this.#image}.cut`;
    execFileSync('cp', ['--sparse=always', this.#image, copy], { env });
    this.unmount();
    renameSync(copy, this.#image);
    this.#mount();
  }

  unmount(): void {
    spawnSync('umount', ['--lazy', this.#directory], { env });
  }

  /** Only a sync commits the journal, and a rename does not flush the file that it moves. */
  #mount(): void {
    const options = 'loop,commit=3600,noauto_da_alloc,noinit_itable';
    execFileSync('mount', ['-o', options, this.#image, this.#directory], { env });
  }
}

/** Whether this machine can have such a disk. */
export const canMountVolatileDisk = (): boolean =>
  process.getuid?.() === 0 &&
  spawnSync('losetup', ['--find'], { env }).status === 0 &&
  spawnSync('mkfs.ext4', ['-V'], { env }).status === 0;
