/** The audit log of a running daemon: the three kinds of lines, and their state for the status report. */
import type { Clock } from '../../../base/async/clock.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import type { OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import type { EndedRequest, RequestAudit } from '../../../frontend/s3/api/audit.js';
import type { LifecycleAction } from '../../../pool/lifecycle/lifecycle-report.js';
import type { AuditPage } from '../api/audit-page.js';
import { AdminLog, flushInTime, type AuditedFailure } from './admin-log.js';
import { ownCaller, type AuditCaller } from './caller.js';
import { FileWriter } from './file-writer.js';
import type { AuditFilter } from './filter.js';
import { LineQueue } from './line-queue.js';
import { lineText, timeText, type AuditLineKind } from './line.js';
import { deletionLines, requestLine, requestText } from './request-line.js';
import { AuditSearch } from './search.js';

/** The share of the setting `audit-size` that anonymous and refused requests get. */
const UNTRUSTED_SHARE = 1 / 4;
/** Lines of requests leave this much free on the system disk, for the working replica and for administrative lines. */
const SPARE_BYTES = 64 * MiB;

export interface AuditLogOptions {
  readonly folder: string;
  readonly clock: Clock;
  readonly log: Log;
  /** Encrypts the lines of an encrypted pool. */
  readonly cipher?: MessageCipher | undefined;
  /** The setting `audit-size`. With 0, requests are not recorded. */
  readonly sizeBytes: () => number;
  readonly userOfKey: (id: string) => string | undefined;
}

export class AuditLog implements RequestAudit {
  readonly admin: AdminLog;
  readonly #options: AuditLogOptions;
  readonly #self = ownCaller();
  readonly #queues: Readonly<Record<AuditLineKind, LineQueue>>;
  #started = false;

  constructor(options: AuditLogOptions) {
    this.#options = options;
    const { folder, clock, log, cipher, sizeBytes } = this.#options;
    const failed = ({ message, path }: OperatingError): void => {
      log('error', `the audit log cannot be written: ${message}`, { path });
    };
    const queue = (kind: AuditLineKind, share: number): LineQueue => {
      const writer = new FileWriter(folder, kind);
      return new LineQueue({
        kind,
        writer,
        clock,
        cipher,
        failed,
        limits: () => ({ budgetBytes: sizeBytes() * share, spareBytes: SPARE_BYTES }),
      });
    };
    this.admin = new AdminLog(folder, clock, failed, cipher);
    this.#queues = {
      admin: this.admin.queue,
      authenticated: queue('authenticated', 1 - UNTRUSTED_SHARE),
      untrusted: queue('untrusted', UNTRUSTED_SHARE),
    };
    this.admin.addRequest = (text) => {
      if (sizeBytes() > 0) this.#queues.authenticated.add(text);
    };
  }

  record(request: EndedRequest): void {
    if (this.#options.sizeBytes() === 0) return;
    const line = requestLine(request, timeText(this.#options.clock.now()), this.#options.userOfKey);
    const { deletions } = request.notes;
    if (deletions === undefined) {
      this.#queues[line.kind].add(requestText(line));
    } else {
      for (const each of deletionLines(line, deletions)) this.#queues[each.kind].add(lineText(each));
    }
  }

  /** Records what a lifecycle rule has done, among the authenticated requests. */
  recordLifecycle({ bucket, key, id, error, action, rule, storage_class }: LifecycleAction): void {
    if (this.#options.sizeBytes() === 0) return;
    const subject = { operation: 'Lifecycle', bucket, key, version: id ?? undefined };
    const outcome = { result: error === null ? 'ok' : 'failed', reason: error ?? undefined } as const;
    const details = { action, rule, storage_class: storage_class ?? undefined };
    this.#queues.authenticated.add(
      lineText({ time: timeText(this.#options.clock.now()), kind: 'authenticated', ...subject, ...outcome, details }),
    );
  }

  /** Records an administrative action that is no control request. Resolves when the line is durable. */
  recordAction(
    caller: AuditCaller,
    operation: string,
    details: Readonly<Record<string, unknown>>,
    outcome: AuditedFailure | 'ok',
  ): Promise<void> {
    return this.admin.record(this.admin.begin(caller, operation, details), outcome);
  }

  /** Records an administrative action that the daemon has taken by itself. */
  recordOwn(operation: string, details: Readonly<Record<string, unknown>>): void {
    void this.admin.record(this.admin.begin(this.#self, operation, details), 'ok');
  }

  /**
   * Records that the pool is mounted or served. If no `daemon-exit` follows, the daemon has died, and lines may be
   * missing.
   */
  recordStart(details: Readonly<Record<string, unknown>>): void {
    this.#started = true;
    this.recordOwn('daemon-start', details);
  }

  /** @throws OperatingError if a file cannot be read */
  search(filter: AuditFilter, from: AuditPage['next'] | undefined): Promise<AuditPage> {
    const { folder, clock, cipher } = this.#options;
    return new AuditSearch(folder, filter, clock, cipher).page(from ?? undefined);
  }

  /** The number of lines that were dropped since the daemon started. */
  get dropped(): number {
    return Object.values(this.#queues).reduce((sum, { dropped }) => sum + dropped, 0);
  }

  /** Why lines cannot be written at present. */
  get failure(): OperatingError | undefined {
    return Object.values(this.#queues).find(({ failure }) => failure !== undefined)?.failure;
  }

  /** Makes the lines so far durable. It waits only a limited time for the system disk, and may be called again. */
  async close(): Promise<void> {
    const { clock } = this.#options;
    // The request that has stopped the daemon is about to add its line.
    await clock.yield();
    if (this.#started) {
      void this.admin.record(
        this.admin.begin({ uid: this.#self.uid, user: this.#self.user, pid: this.#self.pid }, 'daemon-exit'),
        'ok',
      );
    }
    this.#started = false;
    await flushInTime(clock, Object.values(this.#queues));
  }
}
