/** The locks of fcntl(2) and flock(2). The kernel sends them only to a mount that shares its files. */
import type { SharedFiles } from '../../api/shared-files.js';
import type { ReplyOutbox } from '../session/outbox.js';
import { decodeLockRequest, encodeConflict, LOCK_OUT_BYTES } from '../wire/locks.js';
import { Opcode } from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';
import type { FuseOperation } from './context.js';

export class LockOperations {
  readonly operations = new Map<number, FuseOperation>([
    [Opcode.GETLK, (request) => this.#test(request)],
    [Opcode.SETLK, (request) => this.#set(request, undefined)],
    [Opcode.SETLKW, (request) => this.#wait(request)],
  ]);
  /** By the numbers of the requests. Each has a blocked thread, so the kernel bounds them. */
  readonly #waiting = new Map<number, AbortController>();

  /** @param waitAside runs a wait that may last until further requests have been served */
  constructor(
    private readonly shared: SharedFiles,
    private readonly outbox: ReplyOutbox,
    private readonly waitAside: (wait: () => Promise<void>) => Promise<void>,
  ) {}

  /** Any signal ends the wait for a lock, as on a local file system. */
  interrupt(requestNumber: number): void {
    this.#waiting.get(requestNumber)?.abort();
  }

  interruptAll(): void {
    for (const waiting of this.#waiting.values()) waiting.abort();
  }

  async #test(request: FuseRequest): Promise<void> {
    const conflict = await this.shared.testLock(request.ino, decodeLockRequest(request));
    encodeConflict(this.outbox.memory, this.outbox.reserve(request, LOCK_OUT_BYTES), conflict);
  }

  async #set(request: FuseRequest, interrupted: AbortSignal | undefined): Promise<void> {
    await this.shared.setLock(request.ino, decodeLockRequest(request), interrupted);
    this.outbox.done(request);
  }

  async #wait(request: FuseRequest): Promise<void> {
    const waiting = new AbortController();
    this.#waiting.set(request.number(), waiting);
    try {
      await this.waitAside(() => this.#set(request, waiting.signal));
    } finally {
      this.#waiting.delete(request.number());
    }
  }
}
