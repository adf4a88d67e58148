/** Runs the heavy cases on one shape, and judges each node's busiest tick. */

import { must } from '../../../src/util/assert.ts';
import type { TableEntry } from '../../access/calls.ts';
import { TABLE } from '../cost/cases.ts';
import type { WalkedShape } from '../cost/scene.ts';
import { excessOf } from './bounds.ts';
import { NOT_HEAVY } from './heavy-cases.ts';
import { HeavyScene, type Way } from './heavy-scene.ts';
import { STOPPERS } from './stoppers.ts';

export const SHAPES: Readonly<Record<string, WalkedShape>> = {
  '1': { nodes: 1, replicas: 1 },
  '3': { nodes: 3, replicas: 3 },
  '3-leased': { nodes: 3, replicas: 3, isLeased: true },
  '5': { nodes: 5, replicas: 3 },
  '5-leased': { nodes: 5, replicas: 3, isLeased: true },
};

export interface Outcome {
  /** Such as `3 multi: DEL @zset`. */
  readonly where: string;
  readonly counts: string;
  readonly failure: string | undefined;
}

function entryOf(text: string): TableEntry {
  const [name = '', subcommand] = (text.split(' ; ').at(-1) as string).toLowerCase().split(' ');
  return must(TABLE.get(name) ?? TABLE.get(`${name}|${subcommand}`), `${name} is a command`);
}

/** Returns a line for each command that needs a case or a reason, and for each reason that no command needs. */
export function gapsIn(cases: readonly string[]): string[] {
  const covered = new Set(cases.map((text) => entryOf(text).name));
  const rest = [...TABLE.values()].filter(
    ({ name, isAdmin, usesKeys, complexity }) =>
      usesKeys && !isAdmin && !covered.has(name) && !/^O\((?:1|log ?\(?N\)?)\)$/i.test(complexity),
  );
  return [
    ...rest
      .filter(({ name }) => !NOT_HEAVY.some(({ names }) => names.test(name)))
      .map(({ name }) => `${name} needs a case or a reason in heavy-cases.ts`),
    ...NOT_HEAVY.filter(({ names }) => !rest.some(({ name }) => names.test(name))).map(
      ({ why }) => `no command needs the reason: ${why}`,
    ),
  ];
}

/** The patterns of `STOPPERS` that have excused nothing yet. */
export const unusedExcuses = new Set(STOPPERS.flatMap(({ cases }) => cases));

function isExcused(text: string, way: Way, isHome: boolean): boolean {
  const fitting = STOPPERS.filter(({ ways, stops }) => (ways?.includes(way) ?? true) && (isHome || stops !== 'home'));
  const excuse = fitting.flatMap(({ cases }) => cases).find((pattern) => pattern.test(text));
  if (excuse !== undefined) unusedExcuses.delete(excuse);
  return excuse !== undefined;
}

export async function* walk(
  name: string,
  shape: WalkedShape,
  cases: readonly string[],
  ways: readonly Way[],
): AsyncGenerator<Outcome> {
  let scene = await HeavyScene.open(shape);
  for (const text of cases) {
    const { flags, hasKeys, name: command } = entryOf(text);
    for (const way of ways) {
      if (way !== 'alone' && (!hasKeys || command === 'watch' || (way === 'script' && flags.includes('noscript'))))
        continue;
      if (scene.isSpent) scene = await HeavyScene.open(shape);
      const { home } = scene;
      const where = `${name} ${way}: ${text}`;
      try {
        const ticks = await scene.run(text, way, !flags.includes('readonly'));
        const excesses = ticks.flatMap((tick, node) => {
          const isHome = node === home;
          const excess = excessOf(tick);
          return excess === undefined || isExcused(text, way, isHome)
            ? []
            : [`${excess} at ${isHome ? "the client's node" : `node ${node}`}`];
        });
        const counts = ticks.map(({ cells, bytes, ms }) => `${cells}/${bytes >> 10}k/${ms.toFixed(0)}ms`).join(' ');
        yield { where, counts, failure: excesses.join(', ') || undefined };
      } catch (error) {
        yield { where, counts: '', failure: String(error).slice(-200) };
      }
    }
  }
}
