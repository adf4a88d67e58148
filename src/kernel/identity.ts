/**
 * The identity of this node, stored in its data directory: the clock's ceiling, the actor of its versions, its name.
 */

import type { DurableValues } from '../schema/durable-values.ts';
import type { Engine } from '../engine/engine.ts';
import type { Env } from '../env/env.ts';
import { CLOCK_CEILING, Hlc, type StampTime } from '../keyspace/versions/hlc.ts';
import { actorOf } from '../keyspace/versions/version.ts';
import { NODE_ID_VALUE } from '../repl/topology/topology-keeper.ts';
import { EMPTY, textOf, utf8 } from '../util/bytes.ts';

export interface Identity {
  readonly hlc: Hlc;
  /** The clock ceiling that the previous run stored, which is above all its promises. 0 in the first run. */
  readonly ceilingBefore: number;
  /** The last stamp of the previous run if that stopped cleanly, and otherwise `ceilingBefore`. */
  readonly stampBefore: number;
  /** The ceiling that an earlier release, or a tool, has stored last, or 0. It changes whenever one of them has run. */
  readonly foreignCeiling: number;
  /** The last sequence that the engine had when it was opened. */
  readonly sequenceBefore: number;
  /** This node's id in versions: a non-zero u32. */
  readonly actor: number;
  /** 40 hex digits. */
  readonly nodeId: string;
}

const NODE_ID_BYTES = 20;

/**
 * Every release stores a new ceiling before its first write. Those up to 53a3ffc2 accept this sign and never write it,
 * so a ceiling without it is the trace of a downgrade.
 */
const SIGN = '+';

/** The durable value with `Identity.foreignCeiling`, in decimal. */
const FOREIGN_CEILING = 'foreign-ceiling';

/**
 * The durable value in which a clean stop leaves the clock's ceiling and its last stamp, in decimal and separated by a
 * space. It is valid only while the stored ceiling is that one, because every run begins by storing a higher one.
 */
const CLOCK_STOP = 'clock-stop';

/**
 * Spares the next run the wait for the wall clock to pass the ceiling. It could not vote for those seconds, so a quick
 * rolling restart would lose the majority. Requires: the node issues and observes no more stamps.
 */
export function stopClock({ hlc }: Identity, values: DurableValues): Promise<void> {
  return values.setValue(CLOCK_STOP, utf8(`${SIGN}${hlc.durableCeiling} ${hlc.newest}`));
}

/** Returns the clock's ceiling in decimal, or an empty text in a new directory. */
export function storedCeiling(values: DurableValues): string {
  return textOf(values.getValue(CLOCK_CEILING) ?? EMPTY);
}

/** Loads the identity of this node, or creates it in a new directory. */
export async function identify(
  env: Env,
  values: DurableValues & Pick<Engine, 'setValueNow'>,
  sequenceBefore: number,
  time?: StampTime,
): Promise<Identity> {
  const known = values.getValue(NODE_ID_VALUE);
  const id = known?.length === NODE_ID_BYTES ? known : env.random.bytes(NODE_ID_BYTES);
  if (known === undefined) await values.setValue(NODE_ID_VALUE, id);
  const ceiling = storedCeiling(values);
  const ceilingBefore = Number(ceiling);
  if (ceiling !== '' && !ceiling.startsWith(SIGN)) await values.setValue(FOREIGN_CEILING, utf8(ceiling));
  const foreignCeiling = Number(textOf(values.getValue(FOREIGN_CEILING) ?? EMPTY));
  const [stopCeiling, stopStamp] = textOf(values.getValue(CLOCK_STOP) ?? EMPTY).split(' ');
  const stampBefore = stopCeiling === ceiling && stopStamp !== undefined ? Number(stopStamp) : ceilingBefore;
  const hlc = new Hlc({
    wallMs: () => env.clock.wallMs(),
    time,
    ceiling: ceilingBefore,
    stoppedAt: stampBefore,
    persist: (stamp) => values.setValue(CLOCK_CEILING, utf8(SIGN + stamp)),
    persistNow: (stamp) => values.setValueNow(CLOCK_CEILING, utf8(SIGN + stamp)),
  });
  await hlc.ready;
  const nodeId = Buffer.from(id).toString('hex');
  // Stamps are never issued twice, so all runs of a node can share its actor.
  return { hlc, ceilingBefore, stampBefore, foreignCeiling, sequenceBefore, actor: actorOf(nodeId), nodeId };
}
