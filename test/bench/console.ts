/** How soon the web console opens in Chromium, and what an open page costs each node. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { startChromium } from '../console/chromium.ts';
import { ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { cpuUs } from './process-cpu.ts';
import { fixed, machine, markdownTable, median } from './statistics.ts';

const HELP = `npm run bench -- console [options]
  --nodes N      size of the cluster (default 5)
  --keys N       keys of 100 bytes that are loaded first (default 1000000)
  --seconds N    how long the processor time is measured for each page (default 30)
  --settle N     seconds to wait after loading, for compaction and repair to end (default 30)
  --only LIST    pages, as overview,keys (default all)
It needs Chromium, on PATH or in CHROMIUM.
`;

const OPENINGS = 3;
const LOADED_AT_ONCE = 1_000;

/** The pages by their names in the address, each with an element that appears once its data has arrived. */
const PAGES: Readonly<Record<string, string>> = {
  overview: '.ring',
  ring: '.ring',
  tasks: '[aria-label=Repair] table',
  activity: '[aria-label=Clients] table',
  keys: '.key-list a',
};

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    nodes: { type: 'string', default: '5' },
    keys: { type: 'string', default: '1000000' },
    seconds: { type: 'string', default: '30' },
    settle: { type: 'string', default: '30' },
    only: { type: 'string', default: Object.keys(PAGES).join(',') },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['nodes', 'keys', 'seconds', 'settle']);
  console.log(`${await machine()}; ${values.nodes} nodes, ${values.keys} keys\n`);
  const browser = await startChromium();
  const port = await freePort();
  const flags = ['--console-port', `${port}`];
  const cluster = await startCluster({ nodes: Number(values.nodes), each: (i) => (i === 0 ? { flags } : {}) });
  try {
    const redis = await RawClient.connect({ port: cluster.node(0).port });
    await load(redis, Number(values.keys));
    await sleep(1000 * Number(values.settle));
    await warmUp(browser);
    const measure = (): Promise<number[]> => cpuPercents(cluster, Number(values.seconds));
    const lines: string[][] = [];
    let before = await measure();
    for (const [name, selector] of Object.entries(PAGES).filter(([name]) => values.only.split(',').includes(name))) {
      const timesMs: number[] = [];
      let page: Page | undefined;
      while (timesMs.length < OPENINGS) {
        await page?.close();
        page = await open(browser, `http://127.0.0.1:${port}/#/${name}`, selector, timesMs);
      }
      const during = await measure();
      await page?.close();
      const after = await measure();
      // The nodes' background work drifts, so the page is compared with the times just before and after it.
      const idle = before.map((percent, i) => (percent + (after[i] ?? 0)) / 2);
      const costs = during.map((percent, i) => fixed(percent - (idle[i] ?? 0), 2));
      lines.push([name, fixed(timesMs[0] ?? 0, 0), fixed(median(timesMs), 0), ...costs, fixed(idle[0] ?? 0, 2)]);
      before = after;
    }
    const titles = ['page', 'first opening, ms', 'median, ms', 'cost at its node, %', 'at the others, %', 'idle, %'];
    console.log(markdownTable(titles, lines));
    await redis.close();
  } finally {
    await browser.close();
    await cluster.stop();
  }
}

async function load(redis: RawClient, keys: number): Promise<void> {
  const value = 'v'.repeat(100);
  await redis.call('KV.ORDER', 'SLOT');
  for (let first = 0; first < keys; first += LOADED_AT_ONCE) {
    const length = Math.min(LOADED_AT_ONCE, keys - first);
    await redis.pipeline(Array.from({ length }, (_, i) => ['SET', `key:${first + i}`, value]));
  }
  console.log(`DBSIZE is ${String(await redis.call('DBSIZE'))}\n`);
}

/** The first page that Chromium shows also pays for loading its fonts, which a user's browser has done long before. */
async function warmUp(browser: Browser): Promise<void> {
  const page = await browser.newPage();
  await page.setContent('<p>text <code>code</code>');
  await page.screenshot();
  await page.close();
}

/** Opens a page with an empty cache, and adds the time until its data is shown to `timesMs`. */
async function open(browser: Browser, address: string, selector: string, timesMs: number[]): Promise<Page> {
  const page = await browser.newPage();
  const startMs = performance.now();
  await page.goto(address, { waitUntil: 'commit' });
  await page.waitForSelector(selector);
  timesMs.push(performance.now() - startMs);
  return page;
}

/** The processor time in percent of a core: of the node that serves the console, and the mean of the others. */
async function cpuPercents({ nodes }: ClusterProcess, seconds: number): Promise<number[]> {
  const before = nodes.map(({ pid }) => cpuUs(pid));
  await sleep(1000 * seconds);
  const [serving = 0, ...others] = nodes.map(({ pid }, i) => (cpuUs(pid) - (before[i] ?? 0)) / (seconds * 10_000));
  return [serving, others.reduce((sum, percent) => sum + percent, 0) / (others.length || 1)];
}
