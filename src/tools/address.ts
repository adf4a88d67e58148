/** Where a node answers its clients. */

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** `host:port` or `[host]:port`. */
export function addressIn(text: string): Address {
  const colon = text.lastIndexOf(':');
  const host = colon < 0 ? text : text.slice(0, colon);
  return { host: host.replace(/^\[(.*)\]$/, '$1'), port: Number(text.slice(colon + 1)) };
}

const MAX_PORT = 65_535;

export function isPort(port: number): boolean {
  return Number.isInteger(port) && port > 0 && port <= MAX_PORT;
}
