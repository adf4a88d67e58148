/**
 * Thrown by a read that needs the disk: await `load()`, then run the handler again. A caller that gives up must call `load`
 * too, because it closes the cursor that has missed.
 */
export class Miss {
  readonly load: () => Promise<void>;
  constructor(load: () => Promise<void>) {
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
