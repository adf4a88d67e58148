/** Decodes replies. A map arrives as a flat array in RESP2, and as an object or a flat array in RESP3. */

export function bytesOf(reply: unknown): Buffer {
  if (Buffer.isBuffer(reply)) return reply;
  if (typeof reply === 'string') return Buffer.from(reply);
  throw new TypeError(`expected a string in the reply, but got ${typeof reply}`);
}

export function textOf(reply: unknown): string {
  return bytesOf(reply).toString();
}

export function itemsOf(reply: unknown): unknown[] {
  if (!Array.isArray(reply)) throw new TypeError(`expected an array in the reply, but got ${typeof reply}`);
  return reply;
}

/** Groups alternating names and values. RESP3 sends some of them as pairs already. */
export function pairsOf(reply: unknown): [unknown, unknown][] {
  const items = itemsOf(reply);
  if (Array.isArray(items[0])) return items.map((pair) => [itemsOf(pair)[0], itemsOf(pair)[1]]);
  return Array.from({ length: items.length / 2 }, (_, i) => [items[2 * i], items[2 * i + 1]]);
}

export function fieldsOf(reply: unknown): Map<string, unknown> {
  if (typeof reply === 'object' && reply !== null && !Array.isArray(reply)) return new Map(Object.entries(reply));
  return new Map(pairsOf(reply).map(([name, value]) => [textOf(name), value]));
}
