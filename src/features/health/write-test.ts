/** Tests whether this node can write and read, with a row of the system database, which no client sees. */

import { isCommandFailure } from '../../dispatch/command-failure.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import { messageOf } from '../../env/env.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import { textOf, utf8 } from '../../util/bytes.ts';

/** `kvorum status` waits three seconds for an answer. */
const PATIENCE_MS = 2_500;

export class WriteTest {
  private readonly kernel: Kernel;
  private readonly row: SharedValue<string | undefined>;
  /** Callers share a running test, so that no number of them is a load. */
  private running: Promise<string> | undefined = undefined;

  constructor(kernel: Kernel) {
    this.kernel = kernel;
    this.row = kernel.shared.define({
      name: `health:${kernel.identity.nodeId}`,
      encode: (value) => (value === undefined ? undefined : utf8(value)),
      decode: (bytes) => bytes && textOf(bytes),
      isAnnounced: false,
      isPolled: () => false,
    });
  }

  /** Resolves to `ok`, to `skipped`, or to what has failed. */
  run(): Promise<string> {
    const { env, server, cluster } = this.kernel;
    // A node that has yet to join must stay empty, and a restore refuses all writes anyway.
    if (cluster?.keeper.self === 0 || server.restore?.isOn === true) return Promise.resolve('skipped');
    const running = (this.running ??= this.attempt().finally(() => (this.running = undefined)));
    return new Promise((resolve, reject) => {
      const timer = env.timers.after(PATIENCE_MS, () => resolve(`it takes more than ${PATIENCE_MS} ms`));
      running.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  private async attempt(): Promise<string> {
    const written = Buffer.from(this.kernel.env.random.bytes(8)).toString('hex');
    try {
      await this.row.change(() => written);
      const read = await this.row.read();
      // A row that stayed would count as data, with which a node cannot join another cluster.
      await this.row.change(() => undefined);
      return read === written ? 'ok' : 'the read has not returned what was written';
    } catch (error) {
      if (!isCommandFailure(error)) throw error;
      return messageOf(error);
    }
  }
}
