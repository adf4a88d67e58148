/** Starts the Chromium that is installed: the one that CHROMIUM names, or the one on PATH. */

import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Browser, chromium } from 'playwright-core';

/** These keep Chromium from contacting anything but the page. */
const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];

export function startChromium(): Promise<Browser> {
  const onPath = (process.env['PATH'] ?? '').split(delimiter).map((directory) => join(directory, 'chromium'));
  const executablePath = process.env['CHROMIUM'] ?? onPath.find((path) => existsSync(path));
  if (executablePath === undefined) throw new Error('install Chromium (apt-get install chromium), or set CHROMIUM');
  return chromium.launch({ executablePath, args: FLAGS });
}
