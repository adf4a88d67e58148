/** An event to which any number of listeners subscribe. Unlike a hook (hooks.ts), its sender needs none of them. */
export class Emitter<Details extends readonly unknown[] = []> {
  private readonly listeners: ((...details: Details) => void)[] = [];

  get isHeard(): boolean {
    return this.listeners.length > 0;
  }

  listen(listener: (...details: Details) => void): void {
    this.listeners.push(listener);
  }

  emit(...details: Details): void {
    for (const listener of this.listeners) listener(...details);
  }
}
