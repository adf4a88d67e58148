/**
 * `daemonize yes`: the program starts itself again in a session of its own, without a terminal, waits until that
 * process serves, and ends. So its exit code shows whether the server has started.
 */

import { spawn } from 'node:child_process';

/** Set for the process in the background. */
const MARK = 'KVORUM_IN_BACKGROUND';

export const isInBackground = process.env[MARK] !== undefined;
// Programs that this process starts are none of that.
delete process.env[MARK];

type Message = { readonly failure?: string };

/** Returns the exit code: 0 once the process in the background serves. `program`: the path of main.ts, as it runs. */
export function startInBackground(program: string, argv: readonly string[]): Promise<number> {
  const child = spawn(process.execPath, [...process.execArgv, program, ...argv], {
    detached: true,
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    env: { ...process.env, [MARK]: 'yes' },
  });
  return new Promise((resolve) => {
    const failed = (reason: string): void => {
      console.error(`kvorum: ${reason}`);
      resolve(1);
    };
    child.on('error', (error) => failed(`the background process could not start: ${error.message}`));
    child.on('exit', (code, signal) => failed(`the background process has exited (${signal ?? `exit code ${code}`})`));
    child.on('message', (message: Message) => {
      child.removeAllListeners();
      if (message.failure === undefined) resolve(0);
      else failed(message.failure);
      child.disconnect();
      child.unref();
    });
  });
}

/** Tells the process that waits in the foreground that this one serves, or why it does not. */
export function tellForeground(failure?: string): void {
  if (!isInBackground || process.send === undefined || !process.connected) return;
  const message: Message = failure === undefined ? {} : { failure };
  process.send(message);
}
