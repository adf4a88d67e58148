/** Loaded into a node with `--import`. It shifts the wall clock by the milliseconds in the file that its URL names. */

import { readFileSync } from 'node:fs';

const POLL_MS = 100;

const file = new URL(import.meta.url).searchParams.get('offset') ?? '';
const rightNow = Date.now;
let offsetMs = 0;

function follow(): void {
  offsetMs = Number(readFileSync(file, 'utf8'));
}

follow();
setInterval(follow, POLL_MS).unref();
Date.now = () => rightNow() + offsetMs;
