/** Reads the last stage of the Containerfile, for the tests that build or run the image. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CHECKOUT } from './sandbox.ts';

export const CONTAINERFILE = join(CHECKOUT, 'packaging/container/Containerfile');

const source = readFileSync(CONTAINERFILE, 'utf8');

/** The image on which the last stage builds. */
export const baseImage = [...source.matchAll(/^FROM (\S+)/gm)].at(-1)?.[1] ?? assert.fail('no FROM');

/** The instructions of the Containerfile's last stage, as pairs of a keyword and its text. */
export const instructions = (source.split(/^FROM .*$/m).at(-1) ?? '')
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
