/**
 * Derives a repository's key for a caller that cannot, such as a browser. Argon2id blocks its thread, so it gets one of
 * its own.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { Semaphore } from '../../base/async/semaphore.js';
import { entryPath } from '../../base/entry-points.js';
import { asOperatingError, crashOnBug, refuse } from '../../base/errors.js';
import type { DerivedKey, KeyQuestion, KeyReply } from './key-thread.js';

/** A derivation needs 64 MiB or more, so only one runs at a time. */
const threads = new Semaphore(1);

/**
 * Makes the key of a new repository, or unlocks that of an existing one, in a thread.
 * @throws OperatingError as `unlockRepository` does
 */
export function deriveKey(workerData: KeyQuestion, signal: AbortSignal): Promise<DerivedKey> {
  return threads.run(async () => {
    signal.throwIfAborted();
    // Some of the process's own flags are for its main module alone.
    const worker = new Worker(entryPath('key-thread'), {
      name: 'ostraka-key',
      workerData,
      execArgv: [],
    });
    try {
      const [reply] = (await once(worker, 'message', { signal })) as [KeyReply];
      return 'error' in reply ? refuse(reply.error.code, reply.error.message, reply.error.hint) : reply;
    } catch (thrown) {
      crashOnBug(thrown);
      throw asOperatingError(signal.aborted ? signal.reason : thrown);
    } finally {
      await worker.terminate();
    }
  });
}
