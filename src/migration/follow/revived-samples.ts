/**
 * Raising the retention of a series brings back the samples that were past it but still stored. Redis and Kvorum free
 * such samples in chunks of different sizes, so after TS.ALTER the follower checks that it has the same ones.
 */

import { CommandError } from '../../commands/errors.ts';
import type { Reply } from '../../commands/reply.ts';
import { fieldIn } from '../../commands/time-series/info.ts';
import { NO_SERIES, OTHER_TYPE } from '../../commands/time-series/series.ts';
import { horizonOf, minTime, type Time } from '../../commands/time-series/time.ts';
import { messageOf } from '../../env/env.ts';
import { latin1 } from '../../util/bytes.ts';
import { narrow } from '../../util/integer-text.ts';
import { type Word, wordsOf } from '../command-stream.ts';
import type { RemoteReply, ServerAddress } from '../remote-server.ts';
import { rowName } from '../row-sink.ts';
import type { CommandApplier } from './command-applier.ts';
import { type FollowDeps, sourceStream } from './follow-deps.ts';
import type { SourceCommand } from './received-stream.ts';
import { impatient, SourceConnections } from './source-connections.ts';

interface SeriesName {
  readonly database: number;
  readonly key: Uint8Array;
}

export function altersRetention({ name, words }: SourceCommand): boolean {
  return name === 'TS.ALTER' && words.some((word) => latin1(word).toUpperCase() === 'RETENTION');
}

/** Applies the commands. Rejects if they bring back other samples than at the source, so that a new copy is made. */
export async function applyAndCompare(
  deps: FollowDeps,
  applier: CommandApplier,
  source: ServerAddress,
  commands: readonly SourceCommand[],
): Promise<void> {
  const altered = commands
    .filter(altersRetention)
    .map(({ database, words }) => ({ database, key: words[1] as Uint8Array }));
  const horizons = async (): Promise<Time[]> => {
    await applier.drain();
    return await Promise.all(altered.map((series) => horizonHere(deps, series)));
  };
  const before = await horizons();
  await applier.apply(commands);
  const after = await horizons();
  for (const [i, series] of altered.entries()) {
    const former = before[i] as Time;
    if ((after[i] as Time) < former && !(await agrees(deps, source, series, former)))
      throw new Error(
        `a raised retention has brought back other samples of ${rowName(series)} at the source than here`,
      );
  }
}

/** Returns the time before which samples are past the retention, from the fields of TS.INFO. */
function horizonIn(field: (name: string) => unknown): Time {
  return horizonOf(timeOf(field('lastTimestamp')), timeOf(field('retentionTime')));
}

function timeOf(field: unknown): Time {
  return narrow(BigInt(String(field)));
}

async function horizonHere(deps: FollowDeps, series: SeriesName): Promise<Time> {
  const info = await askHere(deps, series, 'TS.INFO');
  return info === undefined ? 0 : horizonIn((name) => fieldIn(info, name));
}

/** Chunks are freed from the oldest on, so two series have the same samples before `former` if they have the same first. */
async function agrees(deps: FollowDeps, source: ServerAddress, series: SeriesName, former: Time): Promise<boolean> {
  const info = await infoAtSource(deps, source, series);
  if (!Array.isArray(info)) return true;
  const field = (name: string): unknown => info[info.findIndex((each) => String(each) === name) + 1];
  // The source is ahead, and what is past its retention by now will be so here too.
  const ours = (await askHere(deps, series, 'TS.RANGE', String(horizonIn(field)), '+', 'COUNT', 1)) as
    | Time[][]
    | undefined;
  return (
    ours === undefined || minTime(ours[0]?.[0] ?? former, former) === minTime(timeOf(field('firstTimestamp')), former)
  );
}

async function infoAtSource(deps: FollowDeps, source: ServerAddress, series: SeriesName): Promise<RemoteReply> {
  const connections = new SourceConnections(impatient(deps), { ...source, integersAsText: true });
  try {
    return await connections.call(source, series.database, ['TS.INFO', series.key]);
  } catch (error) {
    const fields = { series: rowName(series), reason: messageOf(error) };
    deps.server.env.log.warn('cannot check which samples a raised retention has brought back at the source', fields);
    return null;
  } finally {
    connections.close();
  }
}

/** Returns undefined if there is no such series, as when its transaction creates or deletes it. */
async function askHere(
  deps: FollowDeps,
  { database, key }: SeriesName,
  name: string,
  ...rest: Word[]
): Promise<Reply | undefined> {
  try {
    return await sourceStream(deps).ask(database, wordsOf([name, key, ...rest]));
  } catch (error) {
    if (error instanceof CommandError && [NO_SERIES, OTHER_TYPE].includes(error.message)) return undefined;
    throw error;
  }
}
