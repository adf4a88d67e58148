/** The commands on arrays that redis8.ts sends. */

import type { SeededRandom } from '../test/crash/seeded-random.ts';

const NAMES = 'count del delrange get getrange grep info insert lastitems len mget mset next op ring scan seek set';

const FIXED = String.raw`
SET text v
ARSET text 0 a
ARGET text x
ARGETRANGE text 0 9999999
ARGETRANGE a 0 1000000
ARINFO a
ARINFO a b
ARSET a 0 inf -inf 1e30 1e-7 0x10 9223372036854775808
AROP a 0 0 SUM
AROP a 0 9 MIN
AROP a 2 9 SUM
AROP a 2 9 MIN
AROP a 0 9 OR
TYPE a
OBJECT ENCODING a
ARGREP a - + RE (a)\1
ARGREP a - + AND NOCASE
EXPIRE a 36000
MULTI
ARRING a 2 x
ARRING a 4 y
ARDEL a 2
ARSCAN a 0 9
EXEC
PTTL a`;

const ODD_INDEXES = ['18446744073709551614', '18446744073709551615', '9007199254740993', '-1', '+3', '03', 'x'];
const VALUES = ['', 'ab', 'Abc', 'b', '1', '-7', '12', '2.5', '-0.125', '1e3', '9223372036854775807'];
const TERMS = ['EXACT ab', 'MATCH B', 'MATCH 1', 'GLOB a*', 'GLOB [0-9]?', 'RE ^a.+$', 'RE [[:digit:]]{2}|C'];

export function fixedArrayCommands(): string[][] {
  const described = NAMES.split(' ').map((name) => `COMMAND INFO ar${name}`);
  return [...described, ...FIXED.trim().split('\n')].map((line) => line.split(' '));
}

export function drawArrayCommands(random: SeededRandom): string[][] {
  const index = (): string => (random.below(25) === 0 ? random.pick(ODD_INDEXES) : String(random.below(12)));
  const value = (): string => random.pick(VALUES);
  const some = (draw: () => string | string[]): string[] => Array.from({ length: 1 + random.below(3) }, draw).flat();
  const oneOf = (...texts: string[]): string[] => random.pick(texts).split(' ').filter(Boolean);
  const bound = (): string => random.pick(['-', '+', index()]);
  const [name = '', ...rest] = random.pick<() => string[]>([
    () => ['ARSET', index(), ...some(value)],
    () => ['ARMSET', ...some(() => [index(), value()])],
    () => ['ARINSERT', ...some(value)],
    () => ['ARRING', String(random.below(14)), ...some(value)],
    () => ['ARSEEK', index()],
    () =>
      random.pick([
        ['ARDEL', ...some(index)],
        ['ARDELRANGE', ...some(() => [index(), index()])],
      ]),
    () =>
      random.pick([
        ['ARGET', index()],
        ['ARMGET', ...some(index)],
        ['ARGETRANGE', index(), index()],
      ]),
    () => oneOf('ARLEN', 'ARCOUNT', 'ARNEXT'),
    () => ['ARLASTITEMS', index(), ...oneOf('', 'REV')],
    () => ['ARSCAN', index(), index(), ...oneOf('', '', 'LIMIT 2', 'LIMIT 0')],
    () => ['AROP', index(), index(), ...oneOf('SUM', 'MIN', 'MAX', 'AND', 'OR', 'XOR', 'USED', 'MATCH ab', 'AVG')],
    () => [
      'ARGREP',
      bound(),
      bound(),
      ...some(() => [...oneOf(...TERMS), ...oneOf('', 'AND', 'NOCASE', 'WITHVALUES', 'LIMIT 1')]),
    ],
  ])();
  if (random.below(30) === 0) rest.push('1');
  return [[name, `a${random.below(2)}`, ...rest]];
}
