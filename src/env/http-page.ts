/** Serves a few text pages over HTTP, and measures how late the event loop runs, which the metrics page shows. */

import { createServer } from 'node:http';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { LoopDelay } from './env.ts';
import { limitConnections, TIMEOUTS } from './http-server.ts';

export interface HttpPage {
  readonly status: number;
  readonly contentType: string;
  readonly text: string;
}

/** The function that renders each page, by path. A path with a query takes precedence over the bare one. */
export type HttpPages = ReadonlyMap<string, () => Promise<HttpPage>>;

/** Serves the pages as long as the process lives. Rejects if the address cannot be bound. */
export function servePages(host: string, port: number, pages: HttpPages): Promise<void> {
  const server = createServer(TIMEOUTS, (request, response) => {
    const [path = ''] = (request.url ?? '').split('?');
    const render = pages.get(request.url ?? '') ?? pages.get(path);
    if (render === undefined) {
      const paths = [...pages.keys()].filter((each) => !each.includes('?')).join(', ');
      response.writeHead(404, { 'content-type': 'text/plain' }).end(`not found; the pages are ${paths}\n`);
    } else if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.writeHead(405, { allow: 'GET, HEAD' }).end();
    } else {
      void render().then(({ status, contentType, text }) => {
        response.writeHead(status, { 'content-type': contentType }).end(text);
      });
    }
  });
  limitConnections(server);
  // It must not keep the process alive.
  server.unref();
  return new Promise((resolve, reject) => {
    // The listener stays, so that a later failure to accept a connection does not end the process.
    server.on('error', reject);
    server.listen({ host, port }, resolve);
  });
}

const NANOSECONDS = 1e-9;
const RESOLUTION_MS = 10;

/** Returns how late the event loop was since the last call. */
export function followLoopDelay(): () => LoopDelay {
  const histogram = monitorEventLoopDelay({ resolution: RESOLUTION_MS });
  histogram.enable();
  return () => {
    const late = (nanoseconds: number): number => Math.max(0, nanoseconds * NANOSECONDS - RESOLUTION_MS / 1000);
    const delay = { highSeconds: late(histogram.percentile(99)), longestSeconds: late(histogram.max) };
    histogram.reset();
    return delay;
  };
}
