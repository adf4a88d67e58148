/**
 * The ports at which clients reach a member. The member gossips them in its `about` text (membership.ts):
 *
 * ```
 * ports=<port>/<tls-port> shard=<port>/<tls-port> [sentinel=<port>]        0: none
 * ```
 *
 * At a *shard port* a node acts as one shard of a Redis Cluster: commands about a whole node cover only the slots of
 * which it is shown as master (dispatch/cluster/shard.ts). A release that omits these fields has no shard ports.
 */

export interface MemberPorts {
  readonly plain: number;
  readonly tls: number;
  readonly shard: number;
  readonly shardTls: number;
  readonly sentinel?: number;
}

export function portWords({ plain, tls, shard, shardTls, sentinel }: MemberPorts): string {
  return `ports=${plain}/${tls} shard=${shard}/${shardTls}${sentinel === undefined ? '' : ` sentinel=${sentinel}`}`;
}

/** Returns undefined unless both fields are present and valid. */
export function portsOf(words: ReadonlyMap<string, string | undefined>): MemberPorts | undefined {
  const [plain, tls] = pairOf(words.get('ports'));
  const [shard, shardTls] = pairOf(words.get('shard'));
  if (plain === undefined || tls === undefined || shard === undefined || shardTls === undefined) return undefined;
  const sentinel = Number(words.get('sentinel'));
  return { plain, tls, shard, shardTls, ...(sentinel > 0 && sentinel <= 65_535 ? { sentinel } : {}) };
}

function pairOf(word: string | undefined): readonly number[] {
  const ports = (/^(\d{1,5})\/(\d{1,5})$/.exec(word ?? '') ?? []).slice(1).map(Number);
  return ports.every((port) => port <= 65_535) ? ports : [];
}
