/** Parses the options with which a series is created or altered. The functions throw `CommandError`. */

import { CHUNK_SIZES, isChunkSize } from './directives.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { CommandError } from '../errors.ts';
import { arityError, doubleAt, findOption, integerAt, seriesError, timeAt, wordAt } from './arguments.ts';
import { type Label, labelsAt } from './labels.ts';
import { type Header, POLICIES, type Policy } from './layout.ts';
import { admitSetting } from './stored-time.ts';

/** It has only what the arguments name. */
export interface Settings {
  readonly header: Partial<Header>;
  readonly labels: readonly Label[] | undefined;
}

/** Some clients send options after the labels. As in Redis, those count both as options and as labels. */
export function settingsAt(args: Args, first: number): Settings {
  const after = (name: string): number => findOption(args, name, first) + 1;
  const labels = after('LABELS') > 0 ? labelsAt(args, after('LABELS')) : undefined;
  const header: Partial<Header> = {};
  if (after('RETENTION') > 0) {
    header.retentionMs = timeAt(args, after('RETENTION'), "Couldn't parse RETENTION");
    if (header.retentionMs < 0) throw new CommandError("TSDB: Couldn't parse RETENTION");
  }
  if (after('CHUNK_SIZE') > 0) header.chunkBytes = chunkBytesAt(args, after('CHUNK_SIZE'));
  if (after('ENCODING') === args.count) throw arityError(args);
  if (after('ENCODING') > 0 && !['COMPRESSED', 'UNCOMPRESSED'].includes(wordAt(args, after('ENCODING'))))
    throw seriesError('unknown ENCODING parameter');
  if (after('UNCOMPRESSED') > 0) header.isUncompressed = true;
  else if (after('COMPRESSED') > 0) header.isUncompressed = false;
  const policy = policyAfter(args, 'DUPLICATE_POLICY', first);
  if (policy !== undefined) header.policy = policy;
  if (after('IGNORE') > 0) {
    header.ignoredMs = timeAt(args, after('IGNORE'), "Couldn't parse IGNORE");
    header.ignoredChange = doubleAt(args, after('IGNORE') + 1, "Couldn't parse IGNORE");
    if (header.ignoredMs < 0 || header.ignoredChange < 0) throw seriesError('IGNORE arguments cannot be negative');
  }
  return { header, labels };
}

/** Prepares the times of a header for being stored, and returns it. It also throws `Miss`. */
export function admitHeader(view: View, header: Header): Header {
  header.retentionMs = admitSetting(view, header.retentionMs);
  header.ignoredMs = admitSetting(view, header.ignoredMs);
  return header;
}

function chunkBytesAt(args: Args, i: number): number {
  const bytes = integerAt(args, i, "Couldn't parse CHUNK_SIZE");
  if (isChunkSize(bytes)) return bytes;
  throw seriesError(`CHUNK_SIZE value must be ${CHUNK_SIZES}`);
}

export function policyAfter(args: Args, option: string, first: number): Policy | undefined {
  const at = findOption(args, option, first) + 1;
  if (at === 0) return undefined;
  if (at === args.count) throw seriesError("Couldn't parse DUPLICATE_POLICY");
  const name = wordAt(args, at).toLowerCase();
  const policy = POLICIES.find((each) => each === name && each !== '');
  if (policy === undefined) throw seriesError('Unknown DUPLICATE_POLICY');
  return policy;
}
