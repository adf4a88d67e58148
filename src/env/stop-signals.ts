/**
 * Signals that ask the program to stop. One request often arrives twice: a terminal or a service manager signals the whole
 * process group, and a parent such as npm or `timeout` forwards its own copy. The copy must not count as a second request.
 */

/** A copy comes within milliseconds on an idle machine. An operator who repeats the request first waits for its effect. */
const COPIES_MS = 500;

/** Calls `listener` for each request. */
export function onStopSignals(signals: readonly NodeJS.Signals[], listener: (signal: NodeJS.Signals) => void): void {
  for (const signal of signals) listen(signal, listener, true);
}

/** Aborts at the first request. A second one with the same signal ends the process. */
export function abortOnStopSignals(signals: readonly NodeJS.Signals[], controller: AbortController): void {
  for (const signal of signals) listen(signal, () => controller.abort(), false);
}

function listen(signal: NodeJS.Signals, listener: (signal: NodeJS.Signals) => void, goesOn: boolean): void {
  let expectsCopies = false;
  const afterCopies = (): void => {
    expectsCopies = false;
    if (!goesOn) process.off(signal, signalled);
  };
  const signalled = (): void => {
    if (expectsCopies) return;
    expectsCopies = true;
    // Timers run before signals are read. So a copy that came while the event loop was busy needs one more turn.
    setTimeout(() => setImmediate(afterCopies), COPIES_MS).unref();
    listener(signal);
  };
  process.on(signal, signalled);
}
