/**
 * Measures the objects of the program in this thread's heap. The size of the whole heap would include what V8 compiles
 * and records about it, which grows for hours as rare paths come and go.
 */

import assert from 'node:assert/strict';
import { Session } from 'node:inspector/promises';
import { collectGarbage } from '../../src/env/v8-flags.ts';
import { sum } from '../../src/util/arrays.ts';

/** V8's names for objects, their elements and properties, closures' variables, strings, numbers and sources. */
const OF_THE_PROGRAM =
  /^JS_|ELEMENTS|^FIXED_(DOUBLE_)?ARRAY|^OBJECT_PROPERTY|^PROPERTY_ARRAY|HASH_(TABLE|MAP|SET)|CONTEXT|PROMISE|WEAK_CELL|STRING_TYPE|SYMBOL|HEAP_NUMBER|BIGINT|^SCRIPT_SOURCE_NON_EXTERNAL/;

interface TraceEvent {
  readonly name: string;
  readonly args: { readonly live: string };
}

interface ObjectStatistics {
  readonly type_data: Readonly<Record<string, { readonly overall: number }>>;
}

export interface Census {
  /** V8 overstates closures and the tables of maps, by less than a factor of two. */
  readonly programBytes: number;
  /** Of all live objects, by V8's name for their type. */
  readonly bytesByType: Readonly<Record<string, number>>;
}

/** Collects the garbage, which takes about three times as long as usual. */
export async function takeCensus(): Promise<Census> {
  const session = new Session();
  const events: TraceEvent[] = [];
  session.connect();
  session.on('NodeTracing.dataCollected', ({ params }) => events.push(...(params.value as TraceEvent[])));
  await session.post('NodeTracing.start', { traceConfig: { includedCategories: ['disabled-by-default-v8.gc_stats'] } });
  collectGarbage();
  await session.post('NodeTracing.stop');
  session.disconnect();
  const event = events.findLast(({ name }) => name === 'V8.GC_Objects_Stats');
  assert.ok(event !== undefined, 'V8 has reported no statistics of its objects');
  const types = Object.entries((JSON.parse(event.args.live) as ObjectStatistics).type_data)
    .map(([type, { overall }]) => [type, overall] as const)
    .filter(([, bytes]) => bytes > 0);
  return {
    programBytes: sum(types.filter(([type]) => OF_THE_PROGRAM.test(type)).map(([, bytes]) => bytes)),
    bytesByType: Object.fromEntries(types),
  };
}
