/** The browser's clock and timers. The rest of the console gets them from here, as the daemon gets them from base/. */

export function browserNowMs(): number {
  return Date.now();
}

/** Calls `run` after a delay. The returned function cancels the call. */
export function after(delayMs: number, run: () => void): () => void {
  const timer = window.setTimeout(run, delayMs);
  return () => {
    window.clearTimeout(timer);
  };
}
