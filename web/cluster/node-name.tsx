/** A node as all pages show it. */

import type { VNode } from 'preact';
import { Badge } from '../parts/layout.tsx';
import type { Node } from './cluster-state.ts';

export function NodeName({ node }: { node: Node }): VNode {
  return (
    <span class="node">
      <span class="dot" style={{ background: node.color }} />
      {node.address}
    </span>
  );
}

/** Names a single node, and counts several. */
export function NodeNames({ nodes }: { nodes: readonly Node[] }): VNode {
  const addresses = [...new Set(nodes.map(({ address }) => address))];
  if (nodes[0] !== undefined && addresses.length === 1) return <NodeName node={nodes[0]} />;
  return <span title={addresses.join(', ')}>{addresses.length} nodes</span>;
}

export function NodeState({ node: { state, info } }: { node: Node }): VNode {
  if (state !== 'alive') return <Badge tone={state === 'suspect' ? 'warn' : 'bad'}>{state}</Badge>;
  if ((info['writes_refused'] ?? 'no') !== 'no') return <Badge tone="warn">refuses writes</Badge>;
  return <Badge tone="good">alive</Badge>;
}
