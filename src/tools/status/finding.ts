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

/** `kvorum cluster` with these operands. `asked` is a node that answers, if there is one. */
export function clusterTool(
  verb: string,
  operands: string | undefined,
  asked: { readonly address: string } | undefined,
): string {
  return `kvorum cluster ${verb} ${operands}${asked === undefined ? '' : ` --server ${asked.address}`}`;
}
