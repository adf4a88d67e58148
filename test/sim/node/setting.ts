/** Names and command lines of simulated machines. */

/** `string-piece-size` and `string-max-whole-size` with `hasSmallPieces`. */
const SMALL_PIECES = { 'string-piece-size': '64', 'string-max-whole-size': '256' };

export const CLIENT_PORT = 6379;

export function machineName(index: number): string {
  return `10.0.0.${index + 1}`;
}

export interface Setting {
  readonly index: number;
  readonly nodes: number;
  readonly replicas: number;
  readonly appendfsync: string;
  readonly requestTimeoutMs: number;
  readonly copyThreshold: number;
  /** `cluster-direct-changes`; default: yes. */
  readonly isDirect?: boolean;
  /** Strings of a few hundred bytes are stored in pieces. */
  readonly hasSmallPieces?: boolean;
  /** More directives, which override the usual ones. */
  readonly directives?: Readonly<Record<string, string>>;
  /** The `data-centre` of each machine, by index. */
  readonly centres?: readonly string[] | undefined;
  /** Nodes to join at; a node without any founds a cluster, unless its disk knows one. */
  readonly seeds: readonly string[];
}

/** The words after `kvorum` on the machine's command line. */
export function argumentsOf(setting: Setting): string[] {
  const directives = {
    bind: machineName(setting.index),
    port: String(CLIENT_PORT),
    'protected-mode': 'no',
    dir: '/data',
    appendfsync: setting.appendfsync,
    'memtable-size': '1mb',
    ...(setting.hasSmallPieces === true ? SMALL_PIECES : {}),
    ...(setting.centres === undefined ? {} : { 'data-centre': setting.centres[setting.index] ?? '' }),
    ...clusterDirectives(setting),
    ...setting.directives,
  };
  return Object.entries(directives).flatMap(([name, value]) => [`--${name}`, value]);
}

function clusterDirectives({
  nodes,
  replicas,
  requestTimeoutMs,
  copyThreshold,
  isDirect = true,
  seeds,
}: Setting): Record<string, string> {
  if (nodes === 1) return {};
  return {
    'cluster-enabled': 'yes',
    'cluster-secret': 'simulated',
    replicas: String(replicas),
    'request-timeout': String(requestTimeoutMs),
    'cluster-copy-threshold': String(copyThreshold),
    'cluster-direct-changes': isDirect ? 'yes' : 'no',
    ...(seeds.length === 0 ? {} : { join: seeds.map((seed) => `${seed}:${CLIENT_PORT}`).join(',') }),
  };
}
