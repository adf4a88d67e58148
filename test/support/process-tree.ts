/** The processes that a process has started, as Linux lists them. */

import { readFileSync } from 'node:fs';

export function childrenOf(pid: number): number[] {
  return (readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1').match(/\d+/g) ?? []).map(Number);
}

/** Kills a process with all its descendants. It is paused first, so that it cannot replace them. */
export function killTree(pid: number): void {
  if (!signal(pid, 'SIGSTOP')) return;
  try {
    for (const child of childrenOf(pid)) killTree(child);
  } catch {
    // The process has just ended, or this kernel does not list children.
  }
  signal(pid, 'SIGKILL');
}

/** Returns false if the process has ended. */
function signal(pid: number, name: NodeJS.Signals): boolean {
  try {
    return process.kill(pid, name);
  } catch {
    return false;
  }
}
