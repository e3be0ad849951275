/**
 * The file descriptors of this process. Caches size themselves from its limit. If descriptors run out all the same
 * (EMFILE, or ENFILE for the whole system), the caches are emptied and the call is tried again.
 */
import { closeSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Clock } from './clock.js';
import { orElse } from '../errors.js';

/** A call fails with EMFILE or ENFILE once it has waited this long for a descriptor. */
const WAIT_MS_MAX = 60_000;
const PAUSE_MS_MAX = 250;

let limit = Infinity;
const caches = new Set<() => void>();

/**
 * Reads the soft RLIMIT_NOFILE, which Node has raised to the hard limit. A process that opens a pool calls this first.
 */
export async function learnDescriptorLimit(): Promise<void> {
  const limits = await readFile('/proc/self/limits', 'latin1').catch(orElse(''));
  limit = Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Infinity);
}

/** Returns the limit, or Infinity if it is not known. */
export function descriptorLimit(): number {
  return limit;
}

/** Closes a socket or an anonymous file, which never waits for a disk. */
export function closeDescriptor(descriptor: number): void {
  closeSync(descriptor);
}

/** Has `release` called whenever descriptors run out, until the returned function is called. */
export function onDescriptorShortage(release: () => void): () => void {
  // A simulation drops whole pools without closing them, and never runs out.
  if (limit < Infinity) caches.add(release);
  return () => caches.delete(release);
}

/** Returns true if `thrown` says that no descriptor was available. */
export function isDescriptorShortage(thrown: unknown): boolean {
  const code = (thrown as { code?: unknown } | null | undefined)?.code;
  return code === 'EMFILE' || code === 'ENFILE';
}

/**
 * Runs `attempt` until it no longer fails for lack of descriptors. A failed attempt must leave nothing that harms the
 * next one.
 */
export async function retryOnShortage<T>(clock: Pick<Clock, 'sleep'>, attempt: () => Promise<T>): Promise<T> {
  for (let pauseMs = 1, waitedMs = 0; ; waitedMs += pauseMs, pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
    try {
      return await attempt();
    } catch (thrown) {
      if (!isDescriptorShortage(thrown) || waitedMs >= WAIT_MS_MAX) throw thrown;
    }
    for (const release of caches) release();
    await clock.sleep(pauseMs);
  }
}
