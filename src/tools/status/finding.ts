/** One result of `kvorum status`. */

import { addressIn } from '../address.ts';

export interface Finding {
  /** Something does not work, or will stop working; otherwise it is only worth knowing. */
  readonly isProblem: boolean;
  readonly what: string;
  /** What to do. */
  readonly remedy: string;
}

export function problem(what: string, remedy: string): Finding {
  return { isProblem: true, what, remedy };
}

export function notice(what: string, remedy: string): Finding {
  return { isProblem: false, what, remedy };
}

/** `redis-cli` for this node. */
export function cli(address: string): string {
  const { host, port } = addressIn(address);
  return `redis-cli -h ${host} -p ${port}`;
}
