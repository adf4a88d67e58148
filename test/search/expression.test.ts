/** The expressions of APPLY and FILTER. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { compileExpression } from '../../src/search/aggregate/expression.ts';
import { FUNCTIONS } from '../../src/search/aggregate/functions.ts';
import { numberText, type Value } from '../../src/search/aggregate/value.ts';
import { SearchError } from '../../src/search/query/search-error.ts';
import { fuzzOptions } from '../support/fuzz-options.ts';

/** `t` is Wednesday, 31 January 2018, 16:45:44 UTC. */
const ROW = new Map<string, Value>([
  ['n', 10],
  ['digits', '9'],
  ['s', 'Hello World'],
  ['t', 1_517_417_144],
  ['place', '13.361389,38.115556'],
  ['a b', 1],
]);

function evaluate(text: string): Value {
  return compileExpression(text, new Map([['p', '4']])).evaluate(ROW);
}

const RESULTS: readonly (readonly [string, Value])[] = [
  ['1 + 2 * 3 - 4 / 8', 6.5],
  ['10 - 2 - 3', 5],
  ['2 ^ 3 ^ 2', 512],
  ['(@n + 1) % 4 * -$p', -12],
  ['@n-1', 9],
  ['@a\\ b', 1],
  ['1 / 0 == inf', 1],
  ['"" + 1', 1],
  ['sqrt(@s)', NaN],
  ['upper(@n)', null],
  ['year(-1)', null],
  ['timefmt(-1)', '1969-12-31T23:59:59Z'],
  ['@digits < @n', 1],
  ["@digits < '10'", 0],
  ['NULL < 1 && @n != NULL && @s != 1', 1],
  ['case(exists(@missing), @missing, 7)', 7],
  ['exists(@missing) && @missing > 1', 0],
  ['0 && 0 || 1', 1],
  ['!(@n > 5)', 0],
  ['exists(@n) + exists(@missing)', 1],
  ["case(@n > 100, \"big\", 'it\\'s small')", "it's small"],
  ['sqrt(abs(-16)) + floor(1.5) + ceil(1.5) + log2(8) + log(exp(1))', 11],
  ['UPPER(@s)', 'HELLO WORLD'],
  ['startswith(lower(@s), "hello")', 1],
  ['contains("aaa", "aa") + contains("abc", "")', 6],
  ['substr(@s, 0, 3)', 'Hel'],
  ['substr(@s, -2, -1)', 'l'],
  ['format("%s: %s%%", @s, @n)', 'Hello World: 10%'],
  ['split(" a, b ,,c")', ['a', 'b', 'c']],
  ['split("xax;b", ";", "x")', ['a', 'b']],
  ['timefmt(@t)', '2018-01-31T16:45:44Z'],
  ['timefmt(@t, "%a %e %B %y %I%p %j %V %u %%F")', 'Wed 31 January 18 04PM 031 05 3 %F'],
  ['parsetime("2018-01-31T16:45:44Z", "%FT%TZ") == @t', 1],
  ['timefmt(parsetime("1 feb 99 12:30 am +0100", "%d %b %y %I:%M %p %z"))', '1999-01-31T23:30:00Z'],
  ['parsetime("2018-13-01", "%F")', null],
  ['format("%s %s", timefmt(minute(@t), "%T"), timefmt(hour(@t), "%T"))', '16:45:00 16:00:00'],
  ['format("%s %s", timefmt(day(@t)), timefmt(month(@t)))', '2018-01-31T00:00:00Z 2018-01-01T00:00:00Z'],
  [
    'format("%s %s %s %s %s", dayofweek(@t), dayofmonth(@t), dayofyear(@t), monthofyear(@t), year(@t))',
    '3 31 30 0 2018',
  ],
  ['floor(geodistance(@place, 15.087269, 37.502669))', 166_274],
  ['geodistance(1, 2, "1,2")', 0],
];

void test('operators and functions give what the manual says', () => {
  for (const [text, result] of RESULTS) assert.deepEqual(evaluate(text), result, text);
});

void test('a bad operand is an error in a query, but not in the filter of an index', () => {
  const cases = [
    ['@s * 2', /^Could not convert value to a number/, null],
    ['-@s', /^Could not convert/, null],
    ['@missing + 1', /consider using EXISTS if applicable for missing$/, null],
    ['@missing < 1 || @missing >= 1', /EXISTS/, 0],
    ['@missing == NULL && @n != NULL', /EXISTS/, 1],
    ['@s < 1', /^Error converting string 'Hello World' to number/, 0],
    ['to_number(@s) || 1', /^to_number: cannot convert string 'Hello World'/, 1],
    ['split(@n)', /^Invalid type for argument 0 in function 'split'/, null],
    ['substr(@s, "a", 1)', /^Invalid type for argument 1/, null],
    ['format("%s %s", 1)', /^Not enough arguments for format/, null],
    ['format("%d", 1)', /^Unknown format specifier/, null],
  ] as const;
  for (const [text, message, inFilter] of cases) {
    assert.throws(() => evaluate(text), { message }, text);
    assert.equal(compileExpression(text, undefined, true).evaluate(ROW), inFilter, text);
  }
});

void test('numbers are written with twelve digits, and integers in full', () => {
  const texts = [1 / 3, 2.5e-7, 1e21, 6_373_878_785_249_699_840, 1_234_567_890_123.5, -Infinity, NaN].map(numberText);
  assert.deepEqual(texts, [
    '0.333333333333',
    '2.5e-07',
    '1e+21',
    '6373878785249699840',
    '1.23456789012e+12',
    '-inf',
    'nan',
  ]);
});

void test('errors name their position', () => {
  const errors = [
    ['@n + * 2', "Syntax error at offset 5 near '* 2': expected a value"],
    ['1 + nope(1)', "Syntax error at offset 4 near 'nope(1)': Unknown function name 'nope'"],
    ['sqrt(1, 2)', "Syntax error at offset 0 near 'sqrt(1, 2)': Function 'sqrt' cannot take 2 arguments"],
    ['@n = 1', "Syntax error at offset 3 near '= 1': expected an operator"],
    ['"open', "Syntax error at offset 5 near '': expected a closing quote"],
    ['matched_terms()', 'ERR the function matched_terms is not supported'],
  ] as const;
  for (const [text, message] of errors) assert.throws(() => evaluate(text), { message });
});

void test('an expression cannot exhaust the stack or the memory', () => {
  for (const piece of ['(', '!', '1+', '2^', 'abs('])
    assert.throws(() => evaluate(`${piece.repeat(100_000)}1`), SearchError);
  assert.equal(evaluate(`${'1^'.repeat(1000)}1`), 1);
  const long = new Map([['s', 'x'.repeat(600_000)]]);
  assert.throws(() => compileExpression('format("%s%s", @s, @s)').evaluate(long), /at most 1.0 MiB/);
});

const operands = fc.constantFrom(...'@n @s @t @place @missing $p 0 -1 1e300 inf NULL "" "%s" "%F%"'.split(' '));

const { expression } = fc.letrec<{ expression: string }>((tie) => ({
  expression: fc.oneof(
    { maxDepth: 3 },
    operands,
    fc
      .tuple(tie('expression'), fc.constantFrom(...'+ - * / % ^ < == &&'.split(' ')), tie('expression'))
      .map((all) => all.join('')),
    fc
      .tuple(fc.constantFrom(...FUNCTIONS.keys()), fc.array(tie('expression'), { minLength: 1, maxLength: 3 }))
      .map(([name, args]) => `${name}(${args.join(',')})`),
  ),
}));

void test('any text is evaluated, or refused with a SearchError', () => {
  const seen = { evaluated: 0, refused: 0 };
  const damage = fc.option(fc.tuple(fc.nat(40), fc.string({ maxLength: 2 })), { freq: 2 });
  fc.assert(
    fc.property(expression, damage, (text, edit) => {
      try {
        const value = evaluate(edit === null ? text : text.slice(0, edit[0]) + edit[1] + text.slice(edit[0] + 1));
        assert.notEqual(value, undefined);
        seen.evaluated++;
      } catch (error) {
        if (!(error instanceof SearchError)) throw error;
        seen.refused++;
      }
    }),
    fuzzOptions(1500),
  );
  assert.ok(seen.evaluated > 0 && seen.refused > 0);
});
