/** `kvorum demo --centres N`: the commands that link the demo's clusters, and the text that tells what to try. */

export const CENTRE_NAMES = ['east', 'west', 'north'] as const;

/** The demo listens on loopback only, and must find the same secret when it resumes with its data. */
export const LINK_FLAGS = ['--link-secret', 'kvorum-demo'] as const;

/** The policies of every centre, by key prefix. */
const CONFLICTS = { 'cart:': 'crdt', 'count:': 'crdt', 'note:': 'siblings' } as const;

interface CentreNode {
  /** An index into `CENTRE_NAMES`. */
  readonly centre: number;
  readonly port: number;
}

function firstOfEachCentre<Node extends CentreNode>(nodes: readonly Node[]): Node[] {
  return nodes.filter((node, i) => node.centre !== nodes[i - 1]?.centre);
}

/** Returns the commands that link the centres, in order, each with the node to send it to. All may be repeated. */
export function linkSteps<Node extends CentreNode>(nodes: readonly Node[]): { node: Node; words: string[] }[] {
  const firsts = firstOfEachCentre(nodes);
  if (firsts.length < 2) return [];
  const policies = firsts.flatMap((node) =>
    Object.entries(CONFLICTS).map(([prefix, rule]) => ({
      node,
      words: ['KV.POLICY', 'SET', prefix, 'CONFLICT', rule],
    })),
  );
  const addresses = (centre: number): string[] =>
    nodes.filter((node) => node.centre === centre).map(({ port }) => `127.0.0.1:${port}`);
  const links = firsts.flatMap((node) =>
    firsts
      .filter((other) => other !== node)
      .map(({ centre }) => ({ node, words: ['KV.LINK', 'ADD', CENTRE_NAMES[centre] as string, ...addresses(centre)] })),
  );
  return [...policies, ...links];
}

/** Returns commands that show linked centres at work, each with a comment. Requires: at least two centres. */
export function linkedTries(nodes: readonly CentreNode[]): (readonly [string, string])[] {
  const [east, west] = firstOfEachCentre(nodes).map(({ port }) => `redis-cli -p ${port}`);
  return [
    [`${east} sadd cart:1 milk`, 'write in east; cart:* and count:* merge, and note:* keep siblings'],
    [`${west} smembers cart:1`, 'read in west'],
    [`${east} kv.link pause west`, 'cut the link, in both directions'],
    [`${east} srem cart:1 milk`, 'both centres still accept writes'],
    [`${west} sadd cart:1 bread`, ''],
    [`${east} incrby count:visits 2`, ''],
    [`${west} incrby count:visits 3`, ''],
    [`${east} kv.link list`, 'see the unsent keys'],
    [`${east} kv.link resume west`, 'heal the link'],
    [`${east} smembers cart:1`, 'only bread, in both centres'],
    [`${west} get count:visits`, '5: no increment is lost'],
  ];
}
