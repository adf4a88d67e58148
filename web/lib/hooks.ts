/** Hooks for work that asks the node. */

import { useEffect, useState } from 'preact/hooks';
import { messageOf } from './format.ts';

export interface Loaded<T> {
  /** The latest result. It stays while the next one loads, and after an error. */
  readonly value: T | undefined;
  readonly error: string | undefined;
  reload(): void;
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, ms));
}

/** Resolves once the page is visible, so that a page in the background costs the nodes nothing. */
function whenVisible(): Promise<void> {
  return new Promise((resolve) => {
    if (document.hidden) document.addEventListener('visibilitychange', () => resolve(), { once: true });
    else resolve();
  });
}

/** Loads a value whenever `inputs` change, and with `everyMs` again and again until the user lacks a permission. */
export function useLoad<T>(load: () => Promise<T>, inputs: readonly unknown[], everyMs?: number): Loaded<T> {
  const [state, setState] = useState<{ value?: T | undefined; error?: string }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    let isWanted = true;
    const step = async (): Promise<void> => {
      const outcome = await load().then(
        (value) => ({ value }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      if (!isWanted) return;
      setState(({ value }) => ({ value, ...outcome }));
      if (everyMs === undefined || ('error' in outcome && outcome.error.startsWith('NOPERM'))) return;
      await sleep(everyMs);
      await whenVisible();
      if (isWanted) void step();
    };
    void step();
    return () => {
      isWanted = false;
    };
  }, [...inputs, round]);
  return { value: state.value, error: state.error, reload: () => setRound((before) => before + 1) };
}

export interface Work {
  readonly isBusy: boolean;
  readonly error: string | undefined;
  /** Does nothing while earlier work is running, so that a double click writes once. */
  start(work: () => Promise<unknown>): void;
}

/** Runs work that the user has asked for, and keeps its error. */
export function useWork(): Work {
  const [state, setState] = useState<{ isBusy: boolean; error?: string }>({ isBusy: false });
  const start = async (work: () => Promise<unknown>): Promise<void> => {
    if (state.isBusy) return;
    setState({ isBusy: true });
    try {
      await work();
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error: messageOf(error) });
    }
  };
  return { isBusy: state.isBusy, error: state.error, start: (work) => void start(work) };
}
