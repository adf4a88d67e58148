/**
 * How a command is applied to the matches of its path. For a JSONPath the reply is an array with one element per match,
 * which is null if the match has the wrong type. For a legacy path a read answers for the first match, and a write
 * changes all suitable matches and answers for the last.
 */

import type { Draft } from '../../json/draft.ts';
import type { JsonPath } from '../../json/path.ts';
import { locate, type Match, select } from '../../json/select.ts';
import type { Json } from '../../json/value.ts';
import type { Args } from '../args.ts';
import type { CommandError } from '../errors.ts';
import type { Reply } from '../reply.ts';
import { missingPath, unsuitablePath } from './json-errors.ts';
import { documentOf, draftOf, existingKey, jsonKeyAt, storeDocument } from './json-row.ts';
import type { Documents } from './json-job.ts';
import { budget } from '../../util/budget.ts';

/** The work to answer for one match, and to send that answer. */
export const MATCH_COST = 150;

interface Reading {
  /** Returns the reply for one value, or undefined if it has the wrong type. */
  readonly read: (value: Json) => Reply | undefined;
  /** The error for a legacy path whose first match has the wrong type. */
  readonly wrongType: (found: Json) => CommandError;
  /** Whether a legacy path without a match is answered with null instead of an error. */
  readonly mayBeMissing?: true;
}

/** Reads the document in argument 1. A missing key is null for a legacy path, and an error for a JSONPath. */
export function readMatches(documents: Documents, args: Args, path: JsonPath, reading: Reading): Reply {
  const key = path.isLegacy ? jsonKeyAt(documents, 1) : existingKey(documents);
  if (!key.live) return null;
  const values = select(documentOf(key), path);
  budget.spend(values.length * MATCH_COST);
  if (!path.isLegacy) return values.map((value) => reading.read(value) ?? null);
  const [first] = values;
  if (first === undefined) {
    if (reading.mayBeMissing) return null;
    throw missingPath(path);
  }
  const reply = reading.read(first);
  if (reply === undefined) throw reading.wrongType(first);
  return reply;
}

/** Changes one match and returns the result. Returns undefined for the wrong type, and null if nothing changed. */
type Change<T> = (match: Match, draft: Draft) => T | null | undefined;

/** Changes the document in argument 1, which must exist. Returns one result per match. */
export function changeMatches<T>(
  documents: Documents,
  args: Args,
  path: JsonPath,
  change: Change<T>,
): (T | null | undefined)[] {
  const key = existingKey(documents);
  const draft = draftOf(key);
  const matches = locate(draft.root, path);
  budget.spend(matches.length * MATCH_COST);
  const results = matches.map((match) => change(match, draft));
  if (results.some((result) => result !== undefined && result !== null)) storeDocument(documents, key, draft.root);
  return results;
}

/** The reply for the results of `changeMatches`. `otherwise` completes the error for a legacy path without any. */
export function resultsReply<T extends Reply | Json>(
  path: JsonPath,
  results: readonly (T | undefined)[],
  otherwise: string,
): T | (T | null)[] {
  if (!path.isLegacy) return results.map((result) => result ?? null);
  const last = results.findLast((result) => result !== undefined);
  if (last === undefined) throw unsuitablePath(path, otherwise);
  return last;
}
