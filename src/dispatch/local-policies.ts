/**
 * The policies of a standalone node. It has no topology document, so it keeps them in its manifest, where a cluster that
 * it founds later picks them up. A restored cluster backup puts its policies in the same place. Without
 * replicas, they only decide which keys are linked or ordered, and which may be evicted.
 */

import { textOf, utf8 } from '../util/bytes.ts';
import type { DurableValues } from '../schema/durable-values.ts';
import type { Policy } from '../schema/policy.ts';
import { featureError } from '../commands/features.ts';
import { NO_EPOCH } from '../keyspace/linked/linked-keys.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import { RESTORED_POLICIES } from '../repl/topology/topology-join.ts';

export class LocalPolicies {
  private readonly keyspace: Keyspace;
  private readonly values: DurableValues;
  /** The last change. Each waits for the previous one, so that none is lost. */
  private changing: Promise<unknown> = Promise.resolve();
  private mayLink = false;

  constructor(keyspace: Keyspace, values: DurableValues) {
    this.keyspace = keyspace;
    this.values = values;
    const stored = values.getValue(RESTORED_POLICIES);
    if (stored !== undefined) this.follow(JSON.parse(textOf(stored)) as Policy[]);
  }

  /** Resolves when the change is durable and in force. Rejects if the manifest cannot be written. */
  change(change: (before: readonly Policy[]) => readonly Policy[]): Promise<void> {
    const { linkedKeys } = this.keyspace;
    const changed = this.changing.then(async () => {
      const policies = change(linkedKeys.policies);
      await this.values.setValue(RESTORED_POLICIES, utf8(JSON.stringify(policies)));
      this.follow(policies);
    });
    this.changing = changed.catch(() => undefined);
    return changed;
  }

  /**
   * A standalone node keeps siblings only in linked rows. Restored policies do not switch that format on, so the first
   * write of siblings does. Throws `Miss`, after which the handler runs again, or `CommandError`.
   */
  requireLinkedKeys(): void {
    if (this.mayLink) return;
    const obstacle = this.keyspace.features.refusal('linked');
    if (obstacle !== undefined) throw featureError('linked', obstacle);
    this.follow(this.keyspace.linkedKeys.policies);
    throw new Miss(() => Promise.resolve());
  }

  private follow(policies: readonly Policy[]): void {
    const { linkedKeys, features } = this.keyspace;
    this.mayLink = features.isOn('linked');
    linkedKeys.follow(policies, NO_EPOCH, this.mayLink);
  }
}
