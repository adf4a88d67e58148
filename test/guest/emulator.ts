/** An emulated machine with one core. It needs no KVM, and boots a kernel directly. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../src/util/assert.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startProgram } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const BOOT_MS = 600_000;

export interface Hardware {
  readonly kernel: string;
  readonly ramDisk: string;
  /** The rest of the kernel's command line. */
  readonly kernelWords: string;
  readonly memoryMiB: number;
  /** The images, each with any options of QEMU's `-drive`. They become /dev/vda and so on. */
  readonly disks: readonly string[];
  /** The type and the options of QEMU's `-netdev`. */
  readonly network: string;
}

/** Returns the path of a sparse image of ext4, with the contents of the folder if one is given. */
export function newDisk(folder?: string): string {
  const path = join(scratch(), 'disk');
  execFileSync('mke2fs', ['-q', '-t', 'ext4', ...(folder === undefined ? [] : ['-d', folder]), path, '8G']);
  return path;
}

export class Emulator {
  private readonly words: readonly string[];
  private qemu: ServerProcess | undefined;

  constructor({ kernel, ramDisk, kernelWords, memoryMiB, disks, network }: Hardware) {
    this.words = [
      ...`-accel tcg -cpu Westmere -m ${memoryMiB} -nodefaults -display none -serial stdio -no-reboot`.split(' '),
      ...disks.flatMap((disk) => ['-drive', `file=${disk},format=raw,if=virtio`]),
      ...`-netdev ${network},id=net -device virtio-net-pci,netdev=net,romfile=`.split(' '),
      '-kernel',
      kernel,
      '-initrd',
      ramDisk,
      '-append',
      `console=ttyS0 quiet panic=-1 mitigations=off ${kernelWords}`,
    ];
  }

  /** The last of what the machine has printed since it was switched on. */
  get output(): string {
    return this.qemu?.output ?? '';
  }

  /** A machine that reboots stops running too. */
  get isRunning(): boolean {
    return this.qemu?.running === true;
  }

  switchOn(): void {
    this.qemu = startProgram(['qemu-system-x86_64', ...this.words], { directory: tmpdir() });
  }

  /** Loses all that the machine's kernel has not written. */
  async cutPower(): Promise<void> {
    await must(this.qemu, 'the machine runs').kill();
  }

  /** Waits for as long as a boot may take, but fails at once if the machine stops. */
  until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    const holdsWhileRunning = (): boolean | Promise<boolean> => {
      assert.ok(this.isRunning, `the machine has stopped:\n${this.output}`);
      return holds();
    };
    return until(() => `${what}:\n${this.output}`, holdsWhileRunning, BOOT_MS);
  }
}
