/** Commands on single places: GEOADD, GEOPOS, GEODIST, GEOHASH. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from '../collections/collection-row.ts';
import type { Command } from '../command.ts';
import { bitsOf, cellOf, distanceOf, MAX_STEP, type Place, scoreOfPlace } from './geo-hash.ts';
import { distanceText, geoCommand, geoDoc, placeAt, placeOfMember, placeReply, unitAt } from './geo-row.ts';
import { optionName, syntaxError } from '../options.ts';
import { NULL_ARRAY, type Reply } from '../reply.ts';
import { putScore } from './sorted-set-plain.ts';
import { SortedSet, sortedSetAt, sortedSetToFill } from './sorted-set-row.ts';
import { each } from '../events.ts';
import { afterOptions, inSteps } from '../collections/in-steps.ts';
import { lookups } from '../collections/lookups.ts';

export const plainGeoCommands: readonly Command[] = [
  geoCommand({
    name: 'geoadd',
    syntax: 'key [NX|XX] [CH] (longitude:d latitude:d member)...',
    keyFlags: 'RW update',
    events: each('z', 'zadd'),
    arity: -5,
    flags: ['write', 'denyoom'],
    access: 'update',
    doc: geoDoc('Adds members with their coordinates.', '3.2.0', 'O(log(N)) for each member'),
    ...inSteps({ type: rowType.SORTED_SET, width: 3, items: afterOptions('NX', 'XX', 'CH'), reply: 'sum' }, add),
  }),
  geoCommand({
    name: 'geopos',
    arity: -2,
    syntax: 'key member...',
    flags: ['readonly'],
    access: 'read',
    doc: geoDoc('Returns the coordinates of members.', '3.2.0', 'O(N) for N members'),
    ...eachMember(NULL_ARRAY, placeReply),
  }),
  geoCommand({
    name: 'geodist',
    arity: -4,
    syntax: 'key member1 member2 [M|KM|FT|MI]',
    flags: ['readonly'],
    access: 'read',
    doc: geoDoc('Returns the distance between two members.', '3.2.0', 'O(log(N))'),
    run: distance,
  }),
  geoCommand({
    name: 'geohash',
    arity: -2,
    syntax: 'key member...',
    flags: ['readonly'],
    access: 'read',
    doc: geoDoc('Returns the positions of members as geohashes.', '3.2.0', 'O(log(N)) for each member'),
    ...eachMember(null, geohashText),
  }),
];

function add(view: View, args: Args): Reply {
  const given = new Set<string>();
  let first = 2;
  for (; first < args.count; first++) {
    const name = optionName(args, first);
    if (name !== 'NX' && name !== 'XX' && name !== 'CH') break;
    given.add(name);
  }
  const words = args.count - first;
  if (words === 0 || words % 3 !== 0 || (given.has('NX') && given.has('XX'))) throw syntaxError();
  const scores: number[] = [];
  for (let i = first; i < args.count; i += 3) scores.push(scoreOfPlace(placeAt(args, i)));
  const row = typedRowAt(view, args, 1, rowType.SORTED_SET);
  if (!row.live && given.has('XX')) return 0;
  const only = given.has('NX') ? 'absent' : given.has('XX') ? 'present' : 'any';
  const set = sortedSetToFill(view, row);
  let added = 0;
  let changed = 0;
  scores.forEach((score, i) => {
    const put = putScore(set, args.at(first + 3 * i + 2), score, { only, direction: 'any' });
    if (put === 'added') added++;
    else if (put === 'changed') changed++;
  });
  return given.has('CH') ? added + changed : added;
}

function eachMember(absent: Reply, show: (place: Place) => Reply): ReturnType<typeof lookups> {
  return lookups(rowType.SORTED_SET, (elements, args) => {
    const set = elements && new SortedSet(elements);
    return (i) => {
      const place = set && placeOfMember(set, args.at(i));
      return place === undefined ? absent : show(place);
    };
  });
}

function distance(view: View, args: Args): Reply {
  const unit = args.count > 4 ? unitOf(args) : 1;
  const set = sortedSetAt(view, args, 1);
  const a = set === undefined ? undefined : placeOfMember(set, args.at(2));
  const b = set === undefined ? undefined : placeOfMember(set, args.at(3));
  return a === undefined || b === undefined ? null : distanceText(distanceOf(a, b) / unit);
}

function unitOf(args: Args): number {
  if (args.count > 5) throw syntaxError();
  return unitAt(args, 4);
}

const DIGITS = '0123456789bcdefghjkmnpqrstuvwxyz';
const GEOHASH_LATITUDE_MAX = 90;
const GEOHASH_DIGITS = 10;

/** Ten digits of five bits each, and a zero for the eleventh, of which only two bits are known. */
function geohashText(place: Place): string {
  let bits = bitsOf(cellOf(place, MAX_STEP, GEOHASH_LATITUDE_MAX));
  bits = Math.floor(bits / 4);
  let text = '0';
  for (let i = 0; i < GEOHASH_DIGITS; i++) {
    text = (DIGITS[bits % 32] as string) + text;
    bits = Math.floor(bits / 32);
  }
  return text;
}
