/** The generated pages of the manual are complete and up to date. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { optionGroups } from '../../src/config/option-groups.ts';
import { options } from '../../src/config/option-table.ts';
import { references, REGENERATE, ROOT } from './references.ts';

for (const [path, generate] of Object.entries(references)) {
  test(`${path} agrees with the code`, () => {
    const isCurrent = readFileSync(new URL(path, ROOT), 'utf8') === generate();
    assert.ok(isCurrent, `${path} is out of date. Run: ${REGENERATE}`);
  });
}

test('every directive with an effect has a summary and a topic', () => {
  const listed = new Set<string>(optionGroups.flatMap(({ names }) => names));
  for (const [name, { instead, effectiveWith, summary }] of Object.entries(options)) {
    if (instead !== undefined && effectiveWith === undefined) continue;
    assert.ok(listed.has(name), `add ${name} to a topic in src/config/option-groups.ts`);
    assert.notEqual(summary, '', `${name} needs a summary`);
  }
});
