/** Places near another: GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS family. */

import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { isLarge, SLICED_FROM } from '../collections/collection-row.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { Command, KeyFinder } from '../command.ts';
import { CommandError } from '../errors.ts';
import { type Place, placeOfScore, scoresOf } from './geo-hash.ts';
import { distanceText, geoCommand, geoDoc, placeAt, placeOfMember, placeReply, unitAt } from './geo-row.ts';
import { cellsAround, distanceWithin, type Shape } from './geo-shape.ts';
import { FIRST_KEY, int32Of, rowAt, TWO_KEYS } from '../key-row.ts';
import { inTicks } from '../collections/long-store.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { sortSliced } from '../keys/sort-sliced.ts';
import {
  memberOfOrder,
  orderRange,
  type Scored,
  scoreOfOrder,
  SortedSet,
  sortedSetAt,
  storeScoredSliced,
  storeSortedSet,
} from './sorted-set-row.ts';
import { scoreAt } from './sorted-set-words.ts';
import { overwrites } from '../events.ts';
import { COUNT_ANY, ORDER, SEARCH_SHAPE, UNIT, WITH_PLACE, usage } from '../syntax-words.ts';
import { centreOf, polygonOf } from './geo-polygon.ts';
import { eachStep } from '../../keyspace/cells/elements.ts';
import { readSnapshot, whenLoaded } from '../collections/collection-snapshot.ts';
import { ReplyRows } from '../reply-rows.ts';

const COMPLEXITY = 'O(N+log(M)) for N members in the cells around the shape and M in the shape';

/** Each member near a polygon is tested against all of its edges, within one tick. */
const MAX_VERTICES = 10_000;

/** Matches converted into members in one slice. */
const TURNED_BETWEEN_RESTS = 10_000;

/** The differences between these commands. */
interface Form {
  readonly kind: 'search' | 'radius' | 'radius-by-member';
  /** GEOSEARCHSTORE always stores; the GEORADIUS family may, by its options. */
  readonly store: 'always' | 'option' | 'never';
  /** Index of the sorted set's argument. */
  readonly key: number;
  /** Index of the first option's argument. */
  readonly options: number;
}

/** For the GEORADIUS family: the sorted set, and the destination of STORE or STOREDIST. */
const WITH_STORED: KeyFinder = {
  range: FIRST_KEY,
  find(args) {
    let stored: number | undefined;
    for (let i = 5; i + 1 < args.count; i++) {
      const name = optionName(args, i);
      if (name === 'STORE' || name === 'STOREDIST') stored = ++i;
    }
    return stored === undefined ? [1] : [1, stored];
  },
};

export const geoSearchCommands: readonly Command[] = [
  geoCommand({
    name: 'geosearch',
    arity: -7,
    syntax: `key ${SEARCH_SHAPE} ${WITH_PLACE}`,
    flags: ['readonly'],
    access: 'read',
    doc: geoDoc('Returns the members in a circle or a box.', '6.2.0', COMPLEXITY),
    ...reading({ kind: 'search', store: 'never', key: 1, options: 2 }),
  }),
  geoCommand({
    name: 'geosearchstore',
    syntax: `destination:k source:k ${SEARCH_SHAPE} [STOREDIST]`,
    keyFlags: ['OW update', 'RO access'],
    events: overwrites('z', 'geosearchstore'),
    arity: -8,
    flags: ['write', 'denyoom'],
    keys: TWO_KEYS,
    access: 'transaction',
    spansTicks: true,
    doc: geoDoc('Stores the members in a circle or a box as a sorted set.', '6.2.0', COMPLEXITY),
    run: (view, args) => search(view, args, { kind: 'search', store: 'always', key: 2, options: 3 }),
  }),
  ...bothRadius('georadius key longitude:d latitude:d', -6, 'Returns the members within a radius of a position.', {
    kind: 'radius',
    store: 'option',
    key: 1,
    options: 6,
  }),
  ...bothRadius('georadiusbymember key member', -5, 'Returns the members within a radius of a member.', {
    kind: 'radius-by-member',
    store: 'option',
    key: 1,
    options: 5,
  }),
];

function bothRadius(words: string, arity: number, summary: string, form: Form): readonly Command[] {
  const { name, syntax: centre } = usage(words);
  const syntax = `${centre} radius:d ${UNIT} ${WITH_PLACE} ${COUNT_ANY} ${ORDER}`;
  const read = reading(form);
  const storesNothing = (args: Args): boolean => WITH_STORED.find(args).length === 1;
  return [
    geoCommand({
      name,
      syntax: `${syntax} [STORE storekey:k] [STOREDIST storedistkey:k]`,
      keyFlags: ['RO access', 'OW update'],
      events: overwrites('z', 'georadiusstore'),
      arity,
      flags: ['write', 'denyoom', 'movablekeys'],
      keys: WITH_STORED,
      access: 'transaction',
      spansTicks: true,
      doc: geoDoc(summary, '3.2.0', COMPLEXITY),
      ...read,
      isLong: (view, args) => storesNothing(args) && read.isLong(view, args),
    }),
    geoCommand({
      name: `${name}_ro`,
      syntax,
      arity,
      flags: ['readonly'],
      access: 'read',
      doc: geoDoc(`${summary} Read-only variant.`, '3.2.10', COMPLEXITY),
      ...reading({ ...form, store: 'never' }),
    }),
  ];
}

/** The options of a search, as they are parsed. */
interface Request {
  /** Undefined: not given, or the given member does not exist. */
  centre: Place | undefined;
  from: 'member' | 'place' | 'polygon' | undefined;
  shape: Shape | undefined;
  /** Metres per unit of the distances in the reply. */
  unit: number;
  withDistance: boolean;
  withHash: boolean;
  withPlace: boolean;
  order: 'asc' | 'desc' | undefined;
  /** 0: all. */
  count: number;
  takesAny: boolean;
  /** Index of the argument with the destination key. */
  target: number | undefined;
  storeDistances: boolean;
}

/**
 * Parses the arguments in the order in which Redis does, so that errors are the same. Throws `Miss`, `CommandError`.
 */
function requestOf(args: Args, form: Form, set: SortedSet | undefined): Request {
  const request: Request = {
    centre: undefined,
    from: undefined,
    shape: undefined,
    unit: 1,
    withDistance: false,
    withHash: false,
    withPlace: false,
    order: undefined,
    count: 0,
    takesAny: false,
    target: form.store === 'always' ? 1 : undefined,
    storeDistances: false,
  };
  if (form.kind === 'radius') {
    request.centre = placeAt(args, 2);
    circleAt(args, 4, request);
  } else if (form.kind === 'radius-by-member' && set !== undefined) {
    request.centre = placeNamed(args, 2, set);
    circleAt(args, 3, request);
  }
  for (let i = form.options; i < args.count; i++) i += readOption(args, i, form, set, request);
  check(args, form, request);
  return request;
}

/** Parses the option at argument i; returns the number of arguments after its name. */
function readOption(args: Args, i: number, form: Form, set: SortedSet | undefined, request: Request): number {
  const left = args.count - 1 - i;
  const name = optionName(args, i);
  if (name === 'WITHDIST') request.withDistance = true;
  else if (name === 'WITHHASH') request.withHash = true;
  else if (name === 'WITHCOORD') request.withPlace = true;
  else if (name === 'ANY') request.takesAny = true;
  else if (name === 'ASC') request.order = 'asc';
  else if (name === 'DESC') request.order = 'desc';
  else if (name === 'COUNT' && left >= 1) {
    request.count = countAt(args, i + 1);
    return 1;
  } else if ((name === 'STORE' || name === 'STOREDIST') && left >= 1 && form.store === 'option') {
    request.target = i + 1;
    request.storeDistances = name === 'STOREDIST';
    return 1;
  } else if (name === 'STOREDIST' && form.store === 'always') request.storeDistances = true;
  else if (form.kind === 'search') return readSearchOption(args, i, set, request);
  else throw syntaxError();
  return 0;
}

function readSearchOption(args: Args, i: number, set: SortedSet | undefined, request: Request): number {
  const left = args.count - 1 - i;
  const name = optionName(args, i);
  if (request.from === 'polygon') throw syntaxError();
  if (name === 'BYPOLYGON' && left >= 2 && request.from === undefined && request.shape === undefined)
    return polygonAt(args, i + 1, request);
  if (name === 'FROMMEMBER' && left >= 1 && request.from !== 'place') {
    request.from = 'member';
    if (set !== undefined) request.centre = placeNamed(args, i + 1, set);
    return 1;
  }
  if (name === 'FROMLONLAT' && left >= 2 && request.from !== 'member') {
    request.from = 'place';
    request.centre = placeAt(args, i + 1);
    return 2;
  }
  if (name === 'BYRADIUS' && left >= 2 && request.shape?.kind !== 'box') {
    circleAt(args, i + 1, request);
    return 2;
  }
  if (name === 'BYBOX' && left >= 3 && request.shape?.kind !== 'circle') {
    boxAt(args, i + 1, request);
    return 3;
  }
  throw syntaxError();
}

function check(args: Args, form: Form, request: Request): void {
  if (request.target !== undefined && (request.withDistance || request.withHash || request.withPlace)) {
    const what = form.store === 'always' ? 'GEOSEARCHSTORE' : 'STORE option in GEORADIUS';
    throw new CommandError(`ERR ${what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`);
  }
  if (form.kind === 'search' && request.from === undefined) {
    throw new CommandError(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${args.text(0)}`);
  }
  if (form.kind === 'search' && request.shape === undefined) {
    throw new CommandError(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${args.text(0)}`);
  }
  if (request.takesAny && request.count === 0) throw new CommandError('ERR the ANY argument requires COUNT argument');
}

function placeNamed(args: Args, i: number, set: SortedSet): Place {
  const place = placeOfMember(set, args.at(i));
  if (place === undefined) throw new CommandError('ERR could not decode requested zset member');
  return place;
}

function circleAt(args: Args, i: number, request: Request): void {
  const radius = scoreAt(args, i, 'ERR need numeric radius');
  if (radius < 0) throw new CommandError('ERR radius cannot be negative');
  request.unit = unitAt(args, i + 1);
  request.shape = { kind: 'circle', radius: radius * request.unit };
}

function boxAt(args: Args, i: number, request: Request): void {
  const width = scoreAt(args, i, 'ERR need numeric width');
  const height = scoreAt(args, i + 1, 'ERR need numeric height');
  if (width < 0 || height < 0) throw new CommandError('ERR height or width cannot be negative');
  request.unit = unitAt(args, i + 2);
  request.shape = { kind: 'box', width: width * request.unit, height: height * request.unit };
}

/** Returns the number of its arguments. */
function polygonAt(args: Args, i: number, request: Request): number {
  const count = int32Of(args, i);
  if (count === undefined) throw new CommandError('ERR invalid number of vertices');
  if (count < 3 || i + 2 * count >= args.count)
    throw new CommandError('ERR GEOSEARCH BYPOLYGON must have at least 3 vertices');
  if (count > MAX_VERTICES) throw new CommandError(`ERR GEOSEARCH BYPOLYGON may have at most ${MAX_VERTICES} vertices`);
  request.shape = polygonOf(Array.from({ length: count }, (_, vertex) => placeAt(args, i + 1 + 2 * vertex)));
  request.centre = centreOf(request.shape);
  request.from = 'polygon';
  return 1 + 2 * count;
}

function countAt(args: Args, i: number): number {
  const count = clampedIntegerOf(args, i);
  if (count <= 0) throw new CommandError('ERR COUNT must be > 0');
  return count;
}

/** A member in the shape; `distance` in metres. */
interface Match {
  readonly member: Uint8Array;
  readonly score: number;
  readonly place: Place;
  readonly distance: number;
}

function search(view: View, args: Args, form: Form): Reply {
  const set = sortedSetAt(view, args, form.key);
  const request = requestOf(args, form, set);
  const { target } = request;
  const isLong = set !== undefined && set.count > SLICED_FROM;
  if (target !== undefined) {
    const row = rowAt(view, args, target);
    const becoming = { type: rowType.SORTED_SET, expiresAtMs: 0, isLong };
    const stored = inTicks(view, row, becoming, (cells) => storeSliced(set as SortedSet, request, cells));
    return stored ?? storeSortedSet(view, row, inOneGo(scoredMatches(set, request)));
  }
  return inOneGo(matchesOf(set, request)).map((match) => matchReply(match, request));
}

/** The handlers of a search. Only one that stores nothing may run in slices. */
function reading(form: Form): Required<Pick<Command, 'run' | 'isLong' | 'runSliced'>> {
  return {
    run: (view, args) => search(view, args, form),
    isLong: (view, args) =>
      isLarge(view, args, form.key, rowType.SORTED_SET) &&
      coversMany(sortedSetAt(view, args, form.key) as SortedSet, args, form),
    runSliced: (view, args, context) =>
      readSnapshot(view, rowAt(view, args, form.key), function* (elements) {
        const set = new SortedSet(elements);
        const request = yield* whenLoaded(() => requestOf(args, form, set));
        const replies = new ReplyRows(view, context);
        for (const match of yield* matchesOf(set, request)) yield* replies.addAll([matchReply(match, request)]);
        return replies.finish();
      }),
  };
}

/** Whether the cells around the shape have too many members for one tick. Throws `Miss`, `CommandError`. */
function coversMany(set: SortedSet, args: Args, form: Form): boolean {
  const { centre, shape, takesAny } = requestOf(args, form, set);
  if (centre === undefined || shape === undefined || takesAny) return false;
  let left = SLICED_FROM;
  for (const cell of cellsAround(shape, centre)) {
    const [least, past] = scoresOf(cell);
    if (left >= 0) eachStep(set.walk(orderRange(least, past)), () => --left >= 0);
  }
  return left < 0;
}

function* storeSliced(set: SortedSet, request: Request, cells: CellsAhead): Sliced<Reply> {
  return yield* storeScoredSliced(cells, yield* scoredMatches(set, request));
}

/** The members that a search stores, with their scores. */
function* scoredMatches(set: SortedSet | undefined, request: Request): Sliced<Scored[]> {
  const { unit, storeDistances } = request;
  const matches = yield* matchesOf(set, request);
  const scored: Scored[] = [];
  for (const { member, score, distance } of matches) {
    scored.push({ member, score: storeDistances ? distance / unit : score });
    if (scored.length % TURNED_BETWEEN_RESTS === 0) yield undefined;
  }
  return scored;
}

function matchReply({ member, score, place, distance }: Match, request: Request): Reply {
  const { withDistance, withHash, withPlace } = request;
  if (!withDistance && !withHash && !withPlace) return member;
  const reply: Reply[] = [member];
  if (withDistance) reply.push(distanceText(distance / request.unit));
  if (withHash) reply.push(Math.trunc(score));
  if (withPlace) reply.push(placeReply(place));
  return reply;
}

/** The members in the shape, cell by cell, in the requested order. */
function* matchesOf(set: SortedSet | undefined, request: Request): Sliced<readonly Match[]> {
  const { centre, shape, takesAny, count, order } = request;
  const matches: Match[] = [];
  if (set === undefined || centre === undefined || shape === undefined) return matches;
  for (const cell of cellsAround(shape, centre)) {
    const [min, max] = scoresOf(cell);
    yield* eachStepSliced(set.walk(orderRange(min, max)), (key) => {
      const score = scoreOfOrder(key);
      const place = placeOfScore(score);
      const distance = distanceWithin(shape, centre, place);
      if (distance !== undefined) matches.push({ member: memberOfOrder(key).slice(), score, place, distance });
      return !takesAny || matches.length < count;
    });
    if (takesAny && matches.length >= count) break;
  }
  // COUNT means the nearest ones, unless ANY is given.
  const by = order ?? (count > 0 && !takesAny ? 'asc' : undefined);
  const sign = by === 'desc' ? -1 : 1;
  const sorted = by === undefined ? matches : yield* sortSliced(matches, (a, b) => sign * (a.distance - b.distance));
  return count === 0 ? sorted : sorted.slice(0, count);
}
