/**
 * The identity of this node, stored in its data directory: the clock's ceiling, the actor of its versions, its name.
 */

import type { DurableValues } from '../cluster/durable-values.ts';
import type { Engine } from '../engine/engine.ts';
import type { Env } from '../env/env.ts';
import { CLOCK_CEILING, Hlc } from '../keyspace/versions/hlc.ts';
import { actorOf } from '../keyspace/versions/version.ts';

export interface Identity {
  readonly hlc: Hlc;
  /** The clock ceiling that the previous run stored, which is above all its promises. 0 in the first run. */
  readonly ceilingBefore: number;
  /** The last sequence that the engine had when it was opened. */
  readonly sequenceBefore: number;
  /** This node's id in versions: a non-zero u32. */
  readonly actor: number;
  /** 40 hex digits. */
  readonly nodeId: string;
}

const NODE_ID_BYTES = 20;

/** Loads the identity of this node, or creates it in a new directory. */
export async function identify(
  env: Env,
  values: DurableValues & Pick<Engine, 'setValueNow'>,
  sequenceBefore: number,
): Promise<Identity> {
  const known = values.getValue('node-id');
  const id = known?.length === NODE_ID_BYTES ? known : env.random.bytes(NODE_ID_BYTES);
  if (known === undefined) await values.setValue('node-id', id);
  const ceiling = values.getValue(CLOCK_CEILING);
  const ceilingBefore = ceiling === undefined ? 0 : Number(Buffer.from(ceiling).toString('latin1'));
  const hlc = new Hlc({
    wallMs: () => env.clock.wallMs(),
    ceiling: ceilingBefore,
    persist: (stamp) => values.setValue(CLOCK_CEILING, Buffer.from(String(stamp), 'latin1')),
    persistNow: (stamp) => values.setValueNow(CLOCK_CEILING, Buffer.from(String(stamp), 'latin1')),
  });
  await hlc.ready;
  const nodeId = Buffer.from(id).toString('hex');
  // Stamps are never issued twice, so all runs of a node can share its actor.
  return { hlc, ceilingBefore, sequenceBefore, actor: actorOf(nodeId), nodeId };
}
