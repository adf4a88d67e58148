/**
 * The one-way switches for stored formats that earlier releases cannot read. A feature is switched on by the first
 * write that needs it, and never off, so a node or cluster can be rolled back until it uses one. Only writers ask;
 * readers understand every format. See docs/design/capabilities.md.
 *
 * ```
 * handler ─▶ refusal(feature) ─ Miss ─▶ the cluster agrees (topology) ─▶ durable here ─▶ the handler runs again
 * ```
 *
 * Invariant: a feature is on only if this node's manifest lists it and, in a cluster, the topology document does too.
 */

import { textOf, utf8 } from '../../util/bytes.ts';
import { FEATURES, type Feature, isFeature } from '../../schema/capabilities.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { FEATURES_VALUE } from '../../engine/manifest/manifest.ts';
import { messageOf } from '../../env/env.ts';
import { Miss } from './miss.ts';
import { hook, type Hooked, Hooks } from '../../util/hooks.ts';
import { Emitter } from '../../util/emitter.ts';

/** How the members of a cluster agree on a feature. */
export interface FeatureAgreement {
  /** Whether the topology document in force lists the feature. */
  has(feature: Feature): boolean;
  /** Returns the reason why the members cannot agree on the feature now, or undefined if they can. */
  obstacle(feature: Feature): string | undefined;
  /** Adds the feature to the topology document. Rejects with the reason if that fails. */
  add(feature: Feature): Promise<void>;
}

export function encodeFeatures(names: Iterable<string>): Uint8Array {
  return utf8([...new Set(names)].toSorted().join(' '));
}

/** In a cluster, the members switch a feature on together. */
export const FEATURE_AGREEMENT = hook<FeatureAgreement>('feature agreement', 'cluster');

export class Features {
  private readonly agreementHook: Hooked<FeatureAgreement>;
  /** The value of `preserve-downgrade`: no member switches a feature on. This node still gets those that its cluster has. */
  isHeld = false;
  /** Called when a feature has been stored. */
  readonly onStored = new Emitter<[feature: Feature]>();
  private readonly values: DurableValues | undefined;
  private readonly stored = new Set<Feature>();
  private readonly attempts = new Map<Feature, Promise<void>>();
  /** Why the last attempt to switch each feature on has failed. */
  private readonly failures = new Map<Feature, string>();
  /** The last write to the manifest. Each waits for the previous one, so that none overwrites a longer list. */
  private storing: Promise<unknown> = Promise.resolve();

  /**
   * Throws if the manifest lists a feature of a later release. Without `values` nothing outlives the process, so every
   * feature is on.
   */
  constructor(values?: DurableValues, hooks = new Hooks()) {
    this.agreementHook = hooks.use(FEATURE_AGREEMENT);
    this.values = values;
    const bytes = values === undefined ? encodeFeatures(FEATURES) : values.getValue(FEATURES_VALUE);
    for (const name of bytes === undefined ? [] : textOf(bytes).split(' ')) {
      if (!isFeature(name)) throw new Error(`the data uses the feature ${name}, which needs a later release of Kvorum`);
      this.stored.add(name);
    }
  }

  get agreement(): FeatureAgreement | undefined {
    return this.agreementHook.provider;
  }

  /** The features that this node's data may use. */
  get names(): Feature[] {
    return FEATURES.filter((feature) => this.stored.has(feature));
  }

  isOn(feature: Feature): boolean {
    return this.stored.has(feature) && this.agreement?.has(feature) !== false;
  }

  /**
   * For a handler that is about to write the feature's format. Returns undefined if it may, and otherwise the reason
   * why not. Throws `Miss` while the feature is being switched on.
   */
  refusal(feature: Feature): string | undefined {
    if (this.isOn(feature)) return undefined;
    const obstacle = this.obstacle(feature);
    if (obstacle !== undefined) {
      // An attempt that has run into the obstacle must not refuse the first write after it is gone.
      this.failures.delete(feature);
      return obstacle;
    }
    const attempt = this.attempt(feature);
    // After a failure the next attempts run in the background, so that a write which can do without the feature does
    // not wait for a timeout each time.
    const failure = this.failures.get(feature);
    if (failure !== undefined) return failure;
    throw new Miss(() => attempt);
  }

  /** Like `refusal`, for callers that can wait. Never rejects. */
  async enable(feature: Feature): Promise<string | undefined> {
    if (this.isOn(feature)) return undefined;
    const obstacle = this.obstacle(feature);
    if (obstacle !== undefined) return obstacle;
    await this.attempt(feature);
    return this.failures.get(feature);
  }

  /** Whether the feature is on, or nothing is known to prevent switching it on. */
  isAvailable(feature: Feature): boolean {
    return this.isOn(feature) || this.obstacle(feature) === undefined;
  }

  private obstacle(feature: Feature): string | undefined {
    if (this.isHeld && this.agreement?.has(feature) !== true) return 'preserve-downgrade is set';
    return this.agreement?.obstacle(feature);
  }

  /** Never rejects; a failure is noted in `failures`. */
  private attempt(feature: Feature): Promise<void> {
    let attempt = this.attempts.get(feature);
    if (attempt === undefined) {
      attempt = this.switchOn(feature)
        .then(
          () => void this.failures.delete(feature),
          (error: unknown) => void this.failures.set(feature, messageOf(error)),
        )
        .finally(() => this.attempts.delete(feature));
      this.attempts.set(feature, attempt);
    }
    return attempt;
  }

  private async switchOn(feature: Feature): Promise<void> {
    if (this.agreement?.has(feature) === false) await this.agreement.add(feature);
    await this.list(feature);
  }

  /**
   * Lists the feature in this node's manifest, without asking the cluster. That is enough for records that never leave
   * this node. Rejects if the manifest cannot be written.
   */
  list(feature: Feature): Promise<void> {
    const stored = this.storing.then(() => this.store(feature));
    this.storing = stored.catch(() => undefined);
    return stored;
  }

  private async store(feature: Feature): Promise<void> {
    if (this.stored.has(feature)) return;
    await this.values?.setValue(FEATURES_VALUE, encodeFeatures([...this.stored, feature]));
    this.stored.add(feature);
    this.onStored.emit(feature);
  }
}
