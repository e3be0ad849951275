/**
 * Takes batches of requests from a channel, passes each request to the namespace and answers it exactly once. It never
 * touches the kernel itself: mount.ts gives it a real channel, and tests give it a fake one.
 *
 * Invariants:
 * - Every request is answered, whatever its handler does. A failure is answered with its errno (I8), and an unexpected
 *   exception with EIO and a log line.
 * - A batch's memory is not used after `deliver` returns.
 * - The requests and write bytes in flight are bounded. At the limit the channel is paused.
 *
 *   new --INIT agreed--> serving --drain()--> draining --nothing in flight, handles released--> ended
 *   new --INIT refused--> refused
 *   serving --suspend()--> suspended, so that another process can take over
 */
import { Buffer } from 'node:buffer';
import { MiB } from '../../base/limits.js';
import { failureLog, type FailureLog } from './session/failure-log.js';
import { ConditionVariable } from '../../base/async/waiting.js';
import { reportedBug, reportIfBug } from '../../base/bugs.js';
import type { Awaitable } from '../../base/async/awaitable.js';
import { errnoNumber } from '../../base/errors.js';
import type { Clock } from '../../base/async/clock.js';
import type { Traffic } from '../../base/data/traffic.js';
import type { Log } from '../../base/log.js';
import type { FuseChannel } from '../../base/native/native-fuse.js';
import type { Ino, Namespace } from '../../engine/namespace/api/namespace.js';
import type { OperationStats, Describe, MountStats } from '../api/mount.js';
import type { SharedFiles } from '../api/shared-files.js';
import { LockOperations } from './operations/lock-operations.js';
import { FUSE_REQUESTS_MAX } from '../limits.js';
import { attributeOperations, xattrOperations } from './operations/attribute-operations.js';
import type { FuseContext, FuseOperation } from './operations/context.js';
import { decodeBatchForget, decodeForget, decodeInit, decodeInterrupt } from './wire/decode.js';
import { directoryOperations, uncachedDirectories } from './operations/directory-operations.js';
import { encodeInit, type Validity } from './wire/encode.js';
import { classifyFailure } from './wire/errors.js';
import { fileOperations, openOperations } from './operations/file-operations.js';
import { ioctlOperations } from './operations/ioctl-operations.js';
import { Interrupts, isDying } from './session/interrupts.js';
import { nameOperations } from './operations/name-operations.js';
import { RequestMeters } from './session/meters.js';
import { MountState } from './session/mount-state.js';
import { negotiate, type Negotiated, type FlagOptions } from './wire/negotiate.js';
import { ReplyOutbox, type ReplyChannel } from './session/outbox.js';
import { Priming } from './cache/priming.js';
import { WriteBackWaiter } from './cache/write-back-waiter.js';
import { NO_KERNEL_FEATURES, type KernelFeatures } from './wire/kernel-features.js';
import { rangeOperations } from './operations/range-operations.js';
import { FUSE_MAJOR, INIT_OUT_BYTES, Opcode, opcodeName, SYNCFS_IN_BYTES } from './wire/protocol.js';
import { FuseRequest, requestNumber } from './wire/request.js';
import { refusals, resentOperations, type LoseWrite } from './operations/resent.js';
import { LookupRetries } from './session/retries.js';

/**
 * The most bytes of writes that the namespace has copied but not yet accepted. At this limit the front end stops
 * reading requests.
 */
export const FUSE_WRITE_BYTES_MAX = 32 * MiB;

/** The part of a channel that the front end uses. */
export type RequestChannel = ReplyChannel &
  Pick<FuseChannel, 'memory' | 'start' | 'length' | 'pause' | 'resume' | 'awaitsBrief'>;

export interface FrontEndOptions extends Omit<FlagOptions, 'isShared'> {
  /** Is set if other machines change the files too. */
  readonly shared?: SharedFiles | undefined;
  readonly namespace: Namespace;
  readonly channel: RequestChannel;
  readonly validity: Validity;
  readonly clock: Clock;
  readonly log: Log;
  /** Schedules dropping the kernel's cached pages and attributes of this inode. */
  readonly invalidate: (ino: Ino) => void;
  /** Returns true if that is scheduled, and not done. */
  readonly awaitsInvalidation?: (ino: Ino) => boolean;
  /** Tests whether a thread is about to die. The default asks the kernel. */
  readonly isDying?: (thread: number) => Promise<boolean>;
  /**
   * Makes the kernel write back and drop this inode's cached content or listing. Never rejects. The default does
   * nothing.
   */
  readonly dropPages?: (ino: Ino) => Promise<void>;
  /** Makes the kernel drop this inode's cached attributes. Never rejects. The default does nothing. */
  readonly dropAttributes?: (ino: Ino) => Promise<void>;
  /** Makes the kernel look this name up again before using it. The default does nothing. */
  readonly dropName?: FuseContext['dropName'];
  /** Sends a notification, and resolves to an errno or 0. The default does nothing. */
  readonly notify?: (message: Buffer) => Promise<number>;
  /** Makes everything durable for SYNCFS or DESTROY. The default syncs the namespace. */
  readonly sync?: (opcode: number) => Promise<void>;
  /** Knows what the object store has changed. By default, all changes pass through the mount. */
  readonly outdated?: FuseContext['outdated'] | undefined;
  /** The newest minor protocol version to use. The default is the newest that we support. */
  readonly protocolMinorMax?: number | undefined;
  /** Supplies the `user.ostraka.…` attributes, which show where a file is stored. */
  readonly describe?: Describe | undefined;
  /**
   * The mount's state. After a takeover it already holds the negotiated protocol. The default is an empty state for a
   * new connection.
   */
  readonly state?: MountState;
  /**
   * If set, requests that an earlier process left unanswered are refused, because one of them may have crashed it. This
   * function reports the refused writes to the namespace.
   */
  readonly loseWrite?: LoseWrite | undefined;
}

/**
 * Requests that change nothing, and so may be answered with EINTR when their caller dies. A change must not be reported
 * as not done.
 */
const ABANDONABLE: ReadonlySet<number> = new Set([
  Opcode.LOOKUP,
  Opcode.GETATTR,
  Opcode.READLINK,
  Opcode.READ,
  Opcode.STATFS,
  Opcode.GETXATTR,
  Opcode.LISTXATTR,
]);

const ENOSYS = errnoNumber('ENOSYS');
const EINTR = errnoNumber('EINTR');
const ESTALE = errnoNumber('ESTALE');
const ENOTCONN = errnoNumber('ENOTCONN');
const EPROTO = errnoNumber('EPROTO');
/**
 * The most brief requests for which the event loop stays awake. With more, it has enough work and the callers need the
 * CPUs.
 */
export const BRIEF_REQUESTS_MAX = 4;

export class FuseFrontEnd {
  /** Resolves when the protocol has been negotiated, and rejects if the kernel is too old. */
  readonly ready: Promise<Negotiated>;
  readonly #options: FrontEndOptions;
  readonly #channel: RequestChannel;
  readonly #outbox: ReplyOutbox;
  readonly #operations: (FuseOperation | undefined)[] = [];
  readonly #meters = new RequestMeters();
  readonly #waiting = new Map<number, FuseRequest>();
  readonly #interrupted: Interrupts;
  readonly #locks: LockOperations | undefined;
  readonly #retries: LookupRetries;
  readonly #priming: Priming;
  readonly #writeBackWaiter: WriteBackWaiter;
  readonly #state: MountState;
  readonly #resent: Map<number, FuseOperation>;
  #negotiated: Negotiated | undefined;
  readonly #ready = Promise.withResolvers<Negotiated>();
  readonly #drained = new ConditionVariable();
  #underWay = 0;
  /** Requests in flight that wait for the kernel or for a lock, and so perhaps for us to read more requests. */
  #waitingAside = 0;
  /** Requests in flight that are brief. */
  #brief = 0;
  #writeBytes = 0;
  #paused = false;
  #suspended = false;
  #requests = 0;
  #failures = 0;
  #interrupts = 0;
  readonly #report: FailureLog;

  constructor(options: FrontEndOptions) {
    this.#options = options;
    this.#channel = options.channel;
    this.#state = options.state ?? new MountState();
    this.#outbox = new ReplyOutbox(options.channel);
    this.#interrupted = new Interrupts(options.clock, options.isDying ?? isDying, (request) => {
      request.abandoned = true;
      this.#outbox.error(request, EINTR);
    });
    this.#retries = new LookupRetries(options.namespace, options.clock, options.log);
    this.#priming = new Priming(options.namespace, this.#outbox, this.#meters);
    const { notify = async () => ENOTCONN } = options;
    this.#writeBackWaiter = new WriteBackWaiter(notify, options.clock);
    this.ready = this.#ready.promise;
    this.#report = failureLog(options.clock, options.log);
    const context: FuseContext = {
      namespace: options.namespace,
      outbox: this.#outbox,
      meters: this.#meters,
      validity: options.validity,
      state: this.#state,
      retries: this.#retries,
      priming: this.#priming,
      outdated: options.outdated ?? { inUse: false, has: () => false, renamed: () => undefined },
      describe: options.describe,
      shared: options.shared,
      kernel: () => this.kernel,
      writing: (bytes) => {
        this.#writeBytes += bytes;
      },
      invalidate: options.invalidate,
      awaitsInvalidation: options.awaitsInvalidation ?? (() => false),
      dropPages: (ino) => this.#waitForKernel(options.dropPages, ino),
      awaitWriteBack: (ino) => this.#waitForKernel((file) => this.awaitWriteBack(file), ino),
      dropAttributes: (ino) => this.#waitForKernel(options.dropAttributes, ino),
      dropName: options.dropName ?? (() => undefined),
    };
    const locks = options.shared && new LockOperations(options.shared, this.#outbox, (wait) => this.#waitAside(wait));
    this.#locks = locks;
    for (const group of [
      nameOperations,
      attributeOperations,
      xattrOperations,
      openOperations,
      fileOperations,
      rangeOperations,
      directoryOperations,
      ioctlOperations,
      ...(locks === undefined ? [] : [uncachedDirectories, () => locks.operations]),
    ]) {
      for (const [opcode, operation] of group(context)) this.#operations[opcode] = operation;
    }
    this.#operations[Opcode.SYNCFS] = (request) => this.#sync(request, SYNCFS_IN_BYTES);
    this.#operations[Opcode.DESTROY] = (request) => this.#sync(request, 0);
    const { loseWrite } = options;
    this.#resent =
      loseWrite === undefined
        ? resentOperations(context, this.#operations)
        : refusals(context, this.#operations, loseWrite);
    const { negotiated } = this.#state;
    if (negotiated !== undefined) this.#finishNegotiation(negotiated);
  }

  #finishNegotiation(negotiated: Negotiated): void {
    this.#negotiated = negotiated;
    this.#ready.resolve(negotiated);
  }

  get negotiated(): Negotiated | undefined {
    return this.#negotiated;
  }

  get kernel(): KernelFeatures {
    return this.#negotiated?.kernel ?? NO_KERNEL_FEATURES;
  }

  /** See `FuseContext.awaitWriteBack`. */
  async awaitWriteBack(ino: Ino): Promise<void> {
    if (!this.kernel.awaitsWriteBack) await this.#writeBackWaiter.wait(ino);
  }

  /** Does the same for all files. The kernel has one queue for them, and releases none before its writes have ended. */
  async awaitAllWriteBack(): Promise<void> {
    const [written] = this.writers();
    if (written !== undefined) await this.awaitWriteBack(written);
  }

  /** Returns the inodes that are open for writing. */
  writers(): Ino[] {
    const open = new Set([...this.#state.entries()].map(([, ino]) => ino));
    return [...open].filter((ino) => this.#options.namespace.openForWriting(ino));
  }

  get stats(): Omit<MountStats, 'replyErrors' | 'notifyErrors'> {
    return {
      requests: this.#requests,
      failures: this.#failures,
      underWay: this.#underWay,
      interrupts: this.#interrupts,
      openFiles: this.#state.size,
    };
  }

  /** Statistics for each operation, the most frequent first. */
  operations(): OperationStats[] {
    return this.#meters.stats();
  }

  traffic(): Traffic {
    return this.#meters.traffic();
  }

  /** Serves a batch of `count` requests of the channel. */
  deliver(count: number): void {
    const { memory } = this.#channel;
    for (let i = 0; i < count; i++) this.#receive(memory, this.#channel.start(i), this.#channel.length(i));
    this.#balance();
  }

  /** Serves the requests that were held back during a takeover. */
  replay(messages: readonly Buffer[]): void {
    for (const message of messages) this.#receive(message, 0, message.length);
    this.#balance();
  }

  #receive(memory: Buffer, start: number, length: number): void {
    let request: FuseRequest;
    try {
      request = new FuseRequest(memory, start, length);
    } catch (thrown) {
      reportIfBug(thrown);
      // Without a valid header, the request cannot be answered.
      this.#options.log('error', 'ignored a FUSE request with a malformed header', { reason: String(thrown) });
      return;
    }
    this.#requests++;
    const operation = this.#operations[request.opcode];
    if (operation !== undefined) {
      if (request.isResent()) this.#serveAgain(operation, memory.subarray(start, start + length));
      else this.#serve(operation, request);
      return;
    }
    const startMs = this.#options.clock.monotonicMs();
    try {
      this.#control(request);
    } catch (thrown) {
      reportIfBug(thrown);
      // FORGET and INTERRUPT have no answer, INIT must have one.
      this.#options.log('error', `malformed ${opcodeName(request.opcode)}`, { reason: String(thrown) });
      if (request.opcode === Opcode.INIT) this.#outbox.error(request, EPROTO);
    }
    this.#meters.done(request.opcode, this.#options.clock.monotonicMs() - startMs, false);
  }

  /** A resent request may wait before it uses its message, so the message is copied. */
  #serveAgain(operation: FuseOperation, message: Buffer): void {
    const request = new FuseRequest(Buffer.from(message), 0, message.length);
    this.#serve(this.#resent.get(request.opcode) ?? operation, request);
  }

  /** Handles the protocol's own requests, none of which waits. */
  #control(request: FuseRequest): void {
    switch (request.opcode) {
      case Opcode.FORGET:
        this.#forget(request.ino, decodeForget(request));
        break;
      case Opcode.BATCH_FORGET:
        decodeBatchForget(request, (ino, count) => {
          this.#forget(ino, count);
        });
        break;
      case Opcode.INTERRUPT:
        this.#interrupt(request);
        break;
      case Opcode.INIT:
        this.#init(request);
        break;
      case Opcode.NOTIFY_REPLY:
        this.#writeBackWaiter.markerReceived(request.number());
        break;
      default:
        // The kernel then uses a fallback or returns the error, and usually does not ask again.
        this.#outbox.error(request, ENOSYS);
    }
  }

  async #sync(request: FuseRequest, bodyBytes: number): Promise<void> {
    request.exactly(bodyBytes);
    const { namespace, sync = () => namespace.syncAll() } = this.#options;
    await this.#waitAside(() => sync(request.opcode));
    this.#outbox.done(request);
  }

  #forget(ino: Ino, count: number): void {
    this.#priming.forgotten(ino);
    this.#options.namespace.forget(ino, count);
  }

  #init(request: FuseRequest): void {
    const flagOptions = { ...this.#options, isShared: this.#options.shared !== undefined };
    const outcome = negotiate(decodeInit(request), this.#options.protocolMinorMax, flagOptions);
    if (outcome.kind === 'agreed') {
      encodeInit(this.#outbox.memory, this.#outbox.reserve(request, INIT_OUT_BYTES), outcome.reply);
      this.#state.begin(outcome.negotiated);
      this.#finishNegotiation(outcome.negotiated);
    } else if (outcome.kind === 'again') {
      const at = this.#outbox.reserve(request, INIT_OUT_BYTES);
      this.#outbox.memory.fill(0, at, at + INIT_OUT_BYTES).writeUInt32LE(FUSE_MAJOR, at);
    } else {
      this.#outbox.error(request, EPROTO);
      this.#ready.reject(new Error('the FUSE protocol of this kernel is too old (before Linux 5.4)'));
    }
  }

  #interrupt(request: FuseRequest): void {
    const { uniqueLow, uniqueHigh } = decodeInterrupt(request);
    this.#interrupts++;
    const number = requestNumber(uniqueLow, uniqueHigh);
    this.#locks?.interrupt(number);
    const waiting = this.#waiting.get(number);
    if (waiting === undefined || waiting.abandoned) return;
    this.#interrupted.add(waiting);
  }

  #serve(operation: FuseOperation, request: FuseRequest): void {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    this.#writeBackWaiter.requestReceived(request.opcode);
    let failed = false;
    try {
      const serving = operation(request);
      if (serving instanceof Promise) {
        void this.#serveOn(serving, request, startMs);
        return;
      }
    } catch (thrown) {
      failed = this.#fail(request, thrown);
    }
    this.#writeBackWaiter.requestAnswered(request.opcode);
    this.#meters.done(request.opcode, clock.monotonicMs() - startMs, failed);
  }

  /** Finishes a request that has to wait. */
  async #serveOn(serving: Promise<void>, request: FuseRequest, startMs: number): Promise<void> {
    this.#count(request, 1);
    const abandonable = ABANDONABLE.has(request.opcode);
    const number = request.number();
    if (abandonable) this.#waiting.set(number, request);
    let failed = false;
    try {
      await serving;
    } catch (thrown) {
      failed = this.#fail(request, thrown);
    } finally {
      this.#writeBackWaiter.requestAnswered(request.opcode);
      this.#meters.done(request.opcode, this.#options.clock.monotonicMs() - startMs, failed);
      if (abandonable) {
        this.#waiting.delete(number);
        this.#interrupted.done(request);
      }
      this.#count(request, -1);
      if (this.#paused) this.#balance();
      if (this.#underWay === 0) this.#drained.notify();
    }
  }

  #count({ brief }: FuseRequest, change: 1 | -1): void {
    this.#underWay += change;
    const underWay = this.#underWay;
    if (brief) this.#brief += change;
    this.#channel.awaitsBrief = underWay > 0 && underWay <= BRIEF_REQUESTS_MAX && this.#brief === underWay;
  }

  /** Answers a request with an error. Returns true if the failure was unexpected. */
  #fail(request: FuseRequest, thrown: unknown): boolean {
    const failure = classifyFailure(thrown);
    // The process is ending because of another request. The next daemon answers this one.
    if (failure.fatal && (reportedBug() ?? thrown) !== thrown) return true;
    if (!failure.expected) this.#failures++;
    if (failure.errno === ESTALE) this.#retries.expect(request.pid);
    if (!request.abandoned) this.#outbox.error(request, failure.errno);
    if (!failure.expected) this.#report(opcodeName(request.opcode), thrown, { ino: request.ino, errno: failure.errno });
    // A bug ends the process, but the caller gets its answer first.
    if (failure.fatal) {
      this.#channel.flush(); // nothing can be written after the exception is thrown
      process.nextTick(() => {
        throw thrown;
      });
    }
    return !failure.expected;
  }

  /**
   * Requests keep being served meanwhile, because this notification, or one queued before it, may wait for a
   * write-back.
   */
  async #waitForKernel(notify: FrontEndOptions['dropPages'], ino: Ino): Promise<void> {
    await this.#waitAside(async () => notify?.(ino));
  }

  /** Runs a wait that only further requests may end, so that it does not count toward the limit on those in flight. */
  async #waitAside(wait: () => Promise<void>): Promise<void> {
    this.#waitingAside++;
    if (this.#paused) this.#balance();
    try {
      await wait();
    } finally {
      this.#waitingAside--;
    }
  }

  /** Pauses the channel while too much is in flight, and resumes it afterwards. */
  #balance(): void {
    const full = this.#underWay - this.#waitingAside >= FUSE_REQUESTS_MAX || this.#writeBytes >= FUSE_WRITE_BYTES_MAX;
    if (full === this.#paused || this.#suspended) return;
    this.#paused = full;
    if (full) this.#channel.pause();
    else this.#channel.resume();
  }

  /** Resolves when nothing is in flight. The channel must be suspended or closed. */
  async #idle(): Promise<void> {
    if (this.#underWay > 0) await this.#drained.wait();
    await this.#retries.end();
  }

  /**
   * Stops reading requests and resolves when those in flight are answered. Open files stay open for the process that
   * takes over.
   */
  async suspend(): Promise<void> {
    this.#suspended = true;
    this.#channel.pause();
    await this.#idle();
    this.#channel.flush();
  }

  /** Cancels `suspend` and serves requests again. */
  resume(): void {
    this.#suspended = false;
    this.#paused = false;
    this.#channel.resume();
  }

  /**
   * Call this when the connection has ended. It waits for the requests in flight, whose replies are discarded, and
   * releases the handles that the kernel left open. Afterwards the front end makes no more calls to the namespace.
   */
  async drain(): Promise<void> {
    this.#ready.reject(new Error('the connection to the kernel ended'));
    this.#writeBackWaiter.end();
    this.#locks?.interruptAll();
    await this.#idle();
    const { namespace, log } = this.#options;
    const release = async (action: () => Awaitable<void>): Promise<void> => {
      try {
        await action();
      } catch (thrown) {
        reportIfBug(thrown);
        log('warn', 'could not release an open file after the mount ended', { reason: String(thrown) });
      }
    };
    for (const [handle, ino] of [...this.#state.entries()]) {
      this.#state.closed(handle);
      await release(() => namespace.release(ino, handle));
    }
  }
}
