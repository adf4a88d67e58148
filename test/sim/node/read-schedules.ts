/** Directed schedules about reads in groups (src/repl/coordinator/read-groups.ts); see schedules.ts. */

import { must } from '../../../src/util/assert.ts';
import { Stage } from './stage.ts';

/** Until who is out of reach is known to be. */
const NOTICED_MS = 1_500;

/** Until a message has arrived and a normal disk has synced it; a slow disk takes much longer. */
const ARRIVED_MS = 10;

const HEALED_MS = 8_000;

/** A change is at a second replica, but not on its disk yet. What a reader there is shown must outlast a power cut. */
export async function readerWithSlowDisk(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'always' });
  const { loop, machines } = stage;
  const [writer, reader, third] = stage.replicasOf('k') as [number, number, number];
  await loop.advance(NOTICED_MS);
  stage.isolate(third, 'both');
  await loop.advance(NOTICED_MS);
  await stage.ask(writer, 'SET', 'k', 'old');
  must(machines[reader], 'a machine').disk.faults.slowness = 30;
  // At quorum, the writer would store its own copy only after the reader's answer.
  void stage.begin(writer, 'KV.WITH', 'one', 'SET', 'k', 'new');
  await loop.advance(ARRIVED_MS);
  const seen = await stage.ask(reader, 'GET', 'k');
  for (const machine of machines) machine.end('power cut');
  stage.network.mendAll();
  for (const index of [reader, third]) {
    machines[index]?.heal();
    machines[index]?.start();
  }
  await loop.advance(HEALED_MS);
  const after = await stage.ask(reader, 'GET', 'k');
  const isKept = seen === '$new' && after === '$new';
  return stage.violations[0] ?? (isKept ? undefined : `GET was ${seen ?? '?'}, and then ${after ?? '?'}`);
}
