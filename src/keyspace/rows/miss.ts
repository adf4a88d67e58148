/**
 * Thrown by a read that needs the disk: await `load()`, then run the handler again. A caller that gives up must call `load`
 * too, because it closes the cursor that has missed.
 */
export class Miss {
  readonly load: () => Promise<void>;
  /** What `load` waits for, in LATENCY REQUESTS. A `lock` is another client's hold, and `work` is the request's own. */
  readonly awaits: 'disk' | 'lock' | 'work';

  constructor(load: () => Promise<void>, awaits: Miss['awaits'] = 'disk') {
    this.awaits = awaits;
    this.load = load;
  }
}

/** Loads what was missed, and resolves to false if that fails. */
export function isLoaded(miss: Miss): Promise<boolean> {
  return miss.load().then(
    () => true,
    () => false,
  );
}
