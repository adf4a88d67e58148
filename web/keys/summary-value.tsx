/** A key whose content cannot be listed, such as a filter: the figures that its INFO command gives. */

import type { VNode } from 'preact';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, pairsIn } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { Preview } from '../parts/bytes-view.tsx';
import { Await, Figures } from '../parts/layout.tsx';
import type { OpenKey } from './open-key.ts';

export function SummaryValue({ open, command }: { open: OpenKey; command: string }): VNode {
  const loaded = useLoad(async () => pairsIn(await call([command, open.key], { database: open.database })), [open]);
  return (
    <Await loaded={loaded}>
      {(pairs) => (
        <Figures
          figures={Object.fromEntries(pairs.map(([name, value]) => [bytesIn(name), <Preview value={value} />]))}
        />
      )}
    </Await>
  );
}
