/** Reads the last stage of the Containerfile, for the tests that stand in for a container engine. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CHECKOUT } from './sandbox.ts';

export const CONTAINERFILE = join(CHECKOUT, 'packaging/container/Containerfile');

/** The instructions of the Containerfile's last stage, as pairs of a keyword and its text. */
export const instructions = (
  readFileSync(CONTAINERFILE, 'utf8')
    .split(/^FROM .*$/m)
    .at(-1) ?? ''
)
  .replaceAll('\\\n', '')
  .split('\n')
  .flatMap((line) => {
    const [, keyword, text] = /^([A-Z]+) (.*)$/.exec(line) ?? [];
    return keyword === undefined || text === undefined ? [] : [{ keyword, text }];
  });

export function textOf(keyword: string): string {
  return instructions.find((instruction) => instruction.keyword === keyword)?.text ?? assert.fail(`no ${keyword}`);
}

export function commandOf(keyword: string): string[] {
  return JSON.parse(textOf(keyword).replace(/^[^[]*/, '')) as string[];
}
