/**
 * Tells a guest the time. QEMU's clock drops the fraction of the second in which it starts, but the clocks of members must
 * agree within half a second. The guest can set only whole seconds, so the answer comes when one begins.
 */

import { createServer } from 'node:net';

export const TIME_PORT = 7037;

/** Requires: the process has its own network namespace. */
export function serveTime(): void {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const second = Math.ceil(Date.now() / 1000);
    setTimeout(() => socket.end(`${second}\n`), second * 1000 - Date.now());
  });
  server.listen(TIME_PORT, '127.0.0.1').unref();
}
