/**
 * Handles requests whose callers receive a signal while they wait. The kernel sends INTERRUPT once per request, for any
 * signal, and keeps waiting for our reply. On a local file system a handled signal never makes stat(2), open(2) or
 * read(2) fail with EINTR, and programs such as PostgreSQL's initdb rely on that. A request is therefore abandoned only
 * when its caller is about to die, which may happen after the INTERRUPT. This way a slow disk does not keep a reading
 * process from dying.
 */
import { readFile } from 'node:fs/promises';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { crashOnBug } from '../../../base/errors.js';
import type { FuseRequest } from '../wire/request.js';

/** How often interrupted callers are checked again, because the kernel does not report a second signal. */
const CHECK_INTERVAL_MS = 100;
/**
 * The bit of SIGKILL in a signal set. It is pending for every thread of a dying process, whichever signal killed the
 * process.
 */
const KILLED = 1n << 8n;

/** True if the thread with this kernel id has a fatal signal pending. */
export async function isDying(thread: number): Promise<boolean> {
  try {
    const status = await readFile(`/proc/${thread}/status`, 'latin1');
    for (const [, signals] of status.matchAll(/^(?:SigPnd|ShdPnd):\s*([0-9a-f]+)$/gm)) {
      if ((BigInt(`0x${signals ?? '0'}`) & KILLED) !== 0n) return true;
    }
    return false;
  } catch (thrown) {
    crashOnBug(thrown);
    // The thread is gone, or is in a container that we cannot see.
    return false;
  }
}

export class Interrupts {
  readonly #requests = new Set<FuseRequest>();
  #cancel: Cancel | undefined;

  /** @param giveUp called once for each request whose caller is dying */
  constructor(
    private readonly clock: Clock,
    private readonly dying: (thread: number) => Promise<boolean>,
    private readonly giveUp: (request: FuseRequest) => void,
  ) {}

  /** Records that the caller of this waiting request received a signal. */
  add(request: FuseRequest): void {
    this.#requests.add(request);
    void this.#check();
  }

  /** Records that the request has finished. */
  done(request: FuseRequest): void {
    const wasWatched = this.#requests.delete(request);
    if (wasWatched && this.#requests.size === 0) this.#cancel?.();
  }

  async #check(): Promise<void> {
    for (const request of [...this.#requests]) {
      if (await this.dying(request.pid)) {
        const wasWatched = this.#requests.delete(request);
        if (wasWatched) this.giveUp(request);
      }
    }
    this.#cancel?.();
    if (this.#requests.size > 0) {
      this.#cancel = this.clock.after(CHECK_INTERVAL_MS, () => {
        void this.#check();
      });
    }
  }
}
