/** A node in an emulated machine with a disk of its own. Killing the emulator loses all that its kernel has not written. */

import assert from 'node:assert/strict';
import { Emulator, newDisk } from '../guest/emulator.ts';
import { isErrorLine } from '../support/log-errors.ts';
import { GUEST_HOST, type Images } from './images.ts';

const PORT = 7000;
const BUS_PORT = 17_000;

export class Guest {
  readonly host = GUEST_HOST;
  readonly port = PORT;
  private readonly emulator: Emulator;

  /** Requires: this machine has the guest's address too, where the emulator listens for it. */
  constructor({ kernel, ramDisk, system }: Images, flags: string, nodeFlags = '') {
    const program = `${nodeFlags} /dist/src/main.js --dir /data/kvorum --bind ${GUEST_HOST} --port ${PORT} --protected-mode no`;
    const forwards = [PORT, BUS_PORT].map((port) => `hostfwd=tcp:${GUEST_HOST}:${port}-:${port}`);
    this.emulator = new Emulator({
      kernel,
      ramDisk,
      // The small memtable makes some cuts meet a flush or a compaction.
      kernelWords: `-- ${program} --memtable-size 1mb ${flags}`,
      memoryMiB: 1536,
      disks: [`${system},readonly=on`, newDisk()],
      network: `user,${forwards.join()}`,
    });
  }

  async boot(): Promise<void> {
    this.emulator.switchOn();
    await this.logged(/"ready: /);
  }

  logged(pattern: RegExp): Promise<void> {
    return this.emulator.until(`the node logs ${String(pattern)}`, () => pattern.test(this.emulator.output));
  }

  async cutPower(): Promise<void> {
    await this.emulator.cutPower();
    assert.deepEqual(this.emulator.output.split('\n').filter(isErrorLine), []);
  }
}
