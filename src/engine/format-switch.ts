/**
 * Tells the engine whether it may write its formats for large stores, which earlier releases cannot read. The engine
 * only says that it wants them. Its owner decides (wiring/large-store.ts), by adding `LARGE_STORE` to the named value
 * `FEATURES_VALUE`. Readers never ask, since they understand every format.
 *
 * Invariant: the switch is on only if the manifest durably has version 3, and it is never switched off.
 */

import { Emitter } from '../util/emitter.ts';
import { isLargeStore, type ManifestStore } from './manifest/manifest.ts';

export class FormatSwitch {
  /** Called each time that `request` returns false. */
  readonly onWanted = new Emitter();
  readonly #manifest: Pick<ManifestStore, 'values'>;

  constructor(manifest: Pick<ManifestStore, 'values'>) {
    this.#manifest = manifest;
  }

  get isOn(): boolean {
    return isLargeStore(this.#manifest.values);
  }

  /**
   * For a flush or compaction that would gain from a new format. If this returns false, the caller writes the old one,
   * and the owner tries to switch the feature on for the next time. That ends the way back to earlier releases.
   */
  request(): boolean {
    if (this.isOn) return true;
    this.onWanted.emit();
    return false;
  }
}
