/** The line of `kvorum status` that names the worst stall. It is no finding, since a stall that is over needs no remedy. */

import type { NodeFacts, Stall } from './node-facts.ts';

export function stallLines(nodes: readonly NodeFacts[]): string[] {
  const stalled = nodes.flatMap(({ address, stall }) => (stall === undefined ? [] : [{ address, ...stall }]));
  const [worst] = stalled.sort((a, b) => b.ms - a.ms);
  if (worst === undefined) return [];
  const { address, ms, secondsAgo } = worst;
  const ago = secondsAgo < 120 ? `${secondsAgo} s` : `${Math.round(secondsAgo / 60)} min`;
  return [`worst stall of the last hour: ${ms} ms at ${address}, ${ago} ago, ${reasonOf(worst)}`];
}

function reasonOf(stall: Stall): string {
  const work = workOf(stall);
  if (stall.cause === 'processor') return `mostly waiting for a processor during ${work}`;
  return stall.cause === 'garbage-collection' ? `mostly collecting garbage during ${work}` : `in ${work}`;
}

function workOf({ work, command, key }: Stall): string {
  const [kind, name = ''] = work.split(' ');
  const on = key === '' ? '' : ` on the key ${key}`;
  if (command !== '') return `${command.toUpperCase().replace('|', ' ')}${on}`;
  if (kind === 'job') return `the background job ${name}${on}`;
  if (kind === 'message') return `${name === 'answers' ? 'the answers' : `the message ${name}`} of another node${on}`;
  if (kind === 'command') return `${name === '' ? 'commands' : name.toUpperCase().replace('|', ' ')}${on}`;
  return 'other work';
}
