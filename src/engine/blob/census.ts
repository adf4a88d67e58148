/**
 * The census: a thread adds up the bytes to which the SSTables of one version refer in each blob file, and chooses the
 * files to delete and those to empty. It reads only the properties of the SSTables (reference.ts).
 */

import type { Disk } from '../../env/env.ts';
import { isCorruption } from '../engine-error.ts';
import { readProperties } from '../table/describe.ts';
import type { Properties } from '../table/format.ts';
import { refersToAny, visitReferencedFiles } from './reference.ts';

export interface VictimLimits {
  /** Files are emptied if this part of all blob files, with the SSTables that refer to them, is garbage. */
  readonly garbagePart: number;
  readonly minGarbageBytes: number;
  /** The size of those SSTables. */
  readonly tableBytes: number;
  /** Otherwise the files below `smallBytes` are emptied, if that removes more than `maxSmallFiles`. */
  readonly smallBytes: number;
  readonly maxSmallFiles: number;
  /** The live bytes of all chosen files, which are on the disk twice until the files are deleted. */
  readonly maxMovedBytes: number;
}

export interface CensusJob {
  readonly kind: 'census';
  readonly directory: string;
  /** The numbers of the SSTables that have references. */
  readonly tables: Float64Array;
  /** The numbers of the blob files, and the bytes of the values in each. */
  readonly files: Float64Array;
  readonly fileBytes: Float64Array;
  readonly damagedFiles: readonly number[];
  readonly limits: VictimLimits;
}

export interface CensusResult {
  readonly kind: 'census';
  /** The files to which no SSTable refers. */
  readonly unused: readonly number[];
  /** The files to empty, besides the damaged ones. */
  readonly victims: readonly number[];
  /** The SSTables that refer to a victim, and those that refer to a damaged file. */
  readonly referrers: readonly number[];
  readonly endangered: readonly number[];
  /** An SSTable whose properties are damaged. It may refer to any file, so nothing was chosen. */
  readonly unreadable?: { readonly table: number; readonly message: string };
}

export interface CountedFile {
  readonly number: number;
  readonly bytes: number;
  liveBytes: number;
}

export function runCensus(job: CensusJob, disk: Disk, stopped: () => boolean): CensusResult {
  const nothing = { kind: 'census', unused: [], victims: [], referrers: [], endangered: [] } as const;
  const files = Array.from(job.files, (number, i) => ({ number, bytes: job.fileBytes[i] as number, liveBytes: 0 }));
  const byNumber = new Map(files.map((file) => [file.number, file]));
  const damaged = new Set(job.damagedFiles);
  let reading = 0;
  const propertiesOf = (table: number): Properties => readProperties(disk, job.directory, (reading = table));
  const referrersOf = (chosen: ReadonlySet<number>): number[] =>
    chosen.size === 0 ? [] : [...job.tables].filter((table) => refersToAny(propertiesOf(table), chosen));
  try {
    for (const table of job.tables) {
      if (stopped()) return nothing;
      visitReferencedFiles(propertiesOf(table), (number, bytes) => {
        const file = byNumber.get(number);
        if (file !== undefined) file.liveBytes += bytes;
      });
    }
    const unused = files.filter(({ liveBytes }) => liveBytes === 0).map(({ number }) => number);
    const candidates = files.filter(({ number, liveBytes }) => liveBytes > 0 && !damaged.has(number));
    const victims = chooseVictims(candidates, job.limits);
    return { ...nothing, unused, victims, referrers: referrersOf(new Set(victims)), endangered: referrersOf(damaged) };
  } catch (error) {
    if (!isCorruption(error)) throw error;
    return { ...nothing, unreadable: { table: reading, message: error.message } };
  }
}

/** Returns the numbers of the files to empty. Those with the largest part of garbage come first. */
export function chooseVictims(files: readonly CountedFile[], limits: VictimLimits): number[] {
  const bytes = files.reduce((sum, file) => sum + file.bytes, limits.tableBytes);
  const garbage = files.reduce((sum, file) => sum + file.bytes - file.liveBytes, 0);
  const isWasteful = garbage >= Math.max(limits.minGarbageBytes, limits.garbagePart * bytes);
  const partOf = (file: CountedFile): number => 1 - file.liveBytes / file.bytes;
  if (isWasteful) {
    const wasteful = files.filter((file) => partOf(file) > limits.garbagePart).sort((a, b) => partOf(b) - partOf(a));
    return thoseThatFit(wasteful, limits);
  }
  const small = files.filter((file) => file.bytes < limits.smallBytes).sort((a, b) => a.liveBytes - b.liveBytes);
  const merged = thoseThatFit(small, limits);
  return merged.length > limits.maxSmallFiles ? merged : [];
}

function thoseThatFit(files: readonly CountedFile[], limits: VictimLimits): number[] {
  const victims: number[] = [];
  let room = limits.maxMovedBytes;
  for (const { number, liveBytes } of files) {
    if (liveBytes > room) continue;
    room -= liveBytes;
    victims.push(number);
  }
  return victims;
}
