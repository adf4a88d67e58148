/** A node in an emulated machine with a disk of its own. Killing the emulator loses all that its kernel has not written. */

import assert from 'node:assert/strict';
import { tmpdir } from 'node:os';
import { must } from '../../src/util/assert.ts';
import { isErrorLine } from '../support/log-errors.ts';
import { type ServerProcess, startProgram } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { GUEST_HOST, type Images, newDisk } from './images.ts';

const PORT = 7000;
const BUS_PORT = 17_000;
const BOOT_MS = 600_000;

export class Guest {
  readonly host = GUEST_HOST;
  readonly port = PORT;
  private readonly words: readonly string[];
  private emulator: ServerProcess | undefined;

  /** Requires: this machine has the guest's address too, where the emulator listens for it. */
  constructor({ kernel, ramDisk, system }: Images, flags: string, nodeFlags = '') {
    const program = `${nodeFlags} /dist/src/main.js --dir /data/kvorum --bind ${GUEST_HOST} --port ${PORT} --protected-mode no`;
    const forwards = [PORT, BUS_PORT].map((port) => `hostfwd=tcp:${GUEST_HOST}:${port}-:${port}`);
    const machine = `-accel tcg -cpu Westmere -m 1536 -nodefaults -display none -serial stdio -no-reboot -kernel ${kernel} -initrd ${ramDisk}
      -drive file=${system},format=raw,if=virtio,readonly=on -drive file=${newDisk()},format=raw,if=virtio
      -netdev user,id=net,${forwards.join()} -device virtio-net-pci,netdev=net,romfile=`;
    // The small memtable makes some cuts meet a flush or a compaction.
    const append = `console=ttyS0 quiet panic=-1 mitigations=off -- ${program} --memtable-size 1mb ${flags}`;
    this.words = [...machine.split(/\s+/), '-append', append];
  }

  /** What the machine has printed since it was switched on. */
  get output(): string {
    return this.emulator?.output ?? '';
  }

  async boot(): Promise<void> {
    this.emulator = startProgram(['qemu-system-x86_64', ...this.words], { directory: tmpdir() });
    await this.logged(/"ready: /);
  }

  logged(pattern: RegExp): Promise<void> {
    const isLogged = (): boolean => {
      assert.ok(this.emulator?.running, `the machine has stopped:\n${this.output}`);
      return pattern.test(this.output);
    };
    return until(() => `the node logs ${String(pattern)}:\n${this.output}`, isLogged, BOOT_MS);
  }

  async cutPower(): Promise<void> {
    await must(this.emulator, 'the machine runs').kill();
    assert.deepEqual(this.output.split('\n').filter(isErrorLine), []);
  }
}
