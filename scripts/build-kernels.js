/**
 * Assembles src/search/vectors/kernels.wat. The result is committed, so that `tsc` alone builds a server that runs.
 *
 *   node scripts/build-kernels.js           writes src/search/vectors/kernels-binary.ts
 *   node scripts/build-kernels.js --print   prints it instead
 */

import { readFileSync, writeFileSync } from 'node:fs';
import compile from 'watr/compile';

const folder = new URL('../src/search/vectors/', import.meta.url);
const binary = Buffer.from(compile(readFileSync(new URL('kernels.wat', folder), 'utf8')));
const text = `/** Generated from kernels.wat by scripts/build-kernels.js. */

export const KERNELS_BASE64 = \`
${binary.toString('base64').replaceAll(/.{1,120}/g, '$&\n')}\`;
`;

if (process.argv[2] === '--print') process.stdout.write(text);
else writeFileSync(new URL('kernels-binary.ts', folder), text);
