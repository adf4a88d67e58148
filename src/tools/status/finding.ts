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

/** Returns what a node's INFO says about the members that it cannot reach, or undefined if it says nothing. */
export function connectAdvice(info: ReadonlyMap<string, string>): string | undefined {
  const failure = info.get('connect_failure') ?? '';
  if (failure === '') return undefined;
  return /secret/.test(failure)
    ? `give it the cluster-secret of the other nodes; it says: ${failure}`
    : `it says: ${failure}`;
}

export const AT_MAXCLIENTS = /max number of clients/;
export const MAXCLIENTS_ADVICE = 'close connections of its clients, or raise maxclients through one that is still open';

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
