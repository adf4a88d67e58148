/** Syntax (syntax.ts) that several commands share. */

import { LEVEL_NAMES } from '../config/levels.ts';

export const UNIT = '(M|KM|FT|MI)';
export const ORDER = '[ASC|DESC]';
export const WITH_PLACE = '[WITHCOORD] [WITHDIST] [WITHHASH]';
export const COUNT_ANY = '[(COUNT count:i [ANY])]';
export const LIMIT = '[(LIMIT offset:i count:i)]';
export const ENDS = '(LEFT|RIGHT)';
export const AGGREGATE = '[AGGREGATE (SUM|MIN|MAX)]';
export const EXPIRATION = '(EX seconds:i|PX milliseconds:i|EXAT unix-time-seconds:u|PXAT unix-time-milliseconds:u';
export const WHEN = '[NX|XX|GT|LT]';
export const FIELDS = '(FIELDS numfields:i field...)';
export const SYNC = '[ASYNC|SYNC]';
export const TRIM = '(MAXLEN|MINID) [=|~] threshold [LIMIT count:i]';
export const LEVEL: string = LEVEL_NAMES.join('|').toUpperCase();
export const REPLICAS = '[R owners:i] [W owners:i]';
export const SEARCH_SHAPE = `(FROMMEMBER member|(FROMLONLAT longitude:d latitude:d)) ({BYRADIUS radius:d ${UNIT}}|{BYBOX width:d height:d ${UNIT}}) ${ORDER} ${COUNT_ANY}`;

/** Name and syntax of a command, from both in one: for builders of rows. */
export function usage(text: string): { readonly name: string; readonly syntax: string } {
  const end = text.includes(' ') ? text.indexOf(' ') : text.length;
  return { name: text.slice(0, end), syntax: text.slice(end + 1) };
}
