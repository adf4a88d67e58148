/**
 * Some acknowledged writes have their only copy at the client's node until it delivers them: pending writes of siblings,
 * and hints at the level `available`. So a running member is removed only after it has promised to take no more of them,
 * and has delivered the rest. The bus method LEAVE asks for that promise. Big-endian:
 *
 * ```
 * request   u64 epoch of the document from which the sender wants to remove the member
 * answer    u32 number of keys with undelivered writes
 * ```
 *
 * Invariants:
 * - The promise is durable before it is answered, so it holds across a restart.
 * - It ends only when a later document gives the member a weight. The removal can then no longer be chosen, because
 *   CLUSTER FORGET proposes it only if no document since the promised epoch has given it one (topology-forget.ts).
 */

import type { DurableValues } from '../../schema/durable-values.ts';
import type { Member } from '../../cluster/member.ts';
import type { Log } from '../../env/env.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** The name of the durable value with the promised epoch, in decimal. It is empty or absent if there is no promise. */
const LEAVING = 'leaving';

/** The member writes its manifest before it answers. */
export const LEAVE = method({
  name: 'LEAVE',
  number: 168,
  since: '53a3ffc2',
  needs: 'leaving',
  route: 'node that runs CLUSTER FORGET → the member',
  purpose: 'take no more writes that only the member would store; count those left',
  timeoutMs: 3_000,
  request: wire.u64,
  answer: wire.u32,
});

export interface LeavingOptions {
  readonly log: Log;
  readonly values: DurableValues;
  readonly keeper: Pick<TopologyKeeper, 'topology' | 'self' | 'epoch' | 'onTopology' | 'supports'>;
  /** Counts the keys with acknowledged writes that only this node may have. */
  undelivered(): number;
  readonly peers: Pick<Peers, 'ask'>;
}

export class Leaving {
  private readonly options: LeavingOptions;
  /** The epoch of the promise, or 0. */
  private promised: number;
  /** The last write of the durable value. */
  private stored: Promise<void> | undefined = undefined;

  constructor(options: LeavingOptions) {
    this.options = options;
    this.promised = Number(textOf(options.values.getValue(LEAVING) ?? utf8('')));
    options.keeper.onTopology(() => this.follow());
  }

  /** Whether this node must not take a write of which it would have the only copy. */
  get isOn(): boolean {
    const { topology, self } = this.options.keeper;
    return this.promised > 0 || (topology !== undefined && self === 0);
  }

  /** Makes the promise, and resolves to the number of keys with undelivered writes. Rejects if it cannot be stored. */
  async begin(epoch = this.options.keeper.epoch): Promise<number> {
    const { log, values } = this.options;
    if (this.promised === 0) {
      log.info(
        'this node is about to be removed from its cluster, and no longer accepts writes that only it would store',
      );
    }
    if (epoch > this.promised || this.stored === undefined) {
      this.promised = Math.max(epoch, this.promised);
      this.stored = values.setValue(LEAVING, utf8(String(this.promised)));
    }
    try {
      await this.stored;
    } catch (error) {
      this.stored = undefined;
      throw error;
    }
    return this.options.undelivered();
  }

  /**
   * Asks another member for its promise. Resolves to the number of its keys with undelivered writes, or to undefined if
   * it does not answer. A member of an earlier release cannot be asked, and counts as having none.
   */
  async askOf(member: Member, epoch: number): Promise<number | undefined> {
    const { keeper, peers } = this.options;
    if (!keeper.supports(member.id, 'leaving')) return 0;
    return await peers.ask(member.identity, LEAVE, epoch);
  }

  private follow(): void {
    const { keeper, log, values } = this.options;
    if (this.promised === 0 || keeper.epoch <= this.promised) return;
    if (keeper.topology?.members.some(({ id, weight }) => id === keeper.self && weight > 0) !== true) return;
    this.promised = 0;
    this.stored = undefined;
    log.info('this node stays in its cluster, and accepts all writes again');
    // If the promise remains stored, the next document after a restart ends it.
    values.setValue(LEAVING, utf8('')).catch(() => undefined);
  }
}
