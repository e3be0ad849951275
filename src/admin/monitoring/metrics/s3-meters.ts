/**
 * Counts the requests of the S3 server as they end. The counters outlive a server that is replaced after a change of
 * its settings.
 */
import { OperationMeter } from '../../../base/async/histogram.js';
import type { OperationStats } from '../../../frontend/api/mount.js';
import type { EndedRequest } from '../../../frontend/s3/api/audit.js';
import type { ServerLoad, BodyBytes } from '../../../frontend/s3/api/load.js';
import type { S3Server, WorkersState } from '../../../frontend/s3/api/server.js';

/** The operation of a request that was refused before it was routed. */
const UNKNOWN = 'Unknown';

/** The counters of the S3 front end at one moment. */
export interface S3Counters extends BodyBytes {
  /** A failure is a response with a status of 500 or more. */
  readonly operations: readonly OperationStats[];
  /** The responses by the first digit of their status. */
  readonly responses: Readonly<Record<'2xx' | '3xx' | '4xx' | '5xx', number>>;
  /** The content of finished requests that other nodes have written to the stores, and read from them. */
  readonly directBytes?: Readonly<Record<'write' | 'read', number>>;
  /** Null while no server runs. */
  readonly load: ServerLoad | null;
  readonly workers?: WorkersState | undefined;
}

function statusClassOf(status: number): '2xx' | '3xx' | '4xx' | '5xx' {
  if (status < 300) return '2xx';
  if (status < 400) return '3xx';
  return status < 500 ? '4xx' : '5xx';
}

export class S3Meters {
  /** The names come from the server's table of routes, and never from a client. */
  readonly #meters = new Map<string, OperationMeter>();
  readonly #responses = { '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0 };
  readonly #directBytes = { write: 0, read: 0 };
  #bytesIn = 0;
  #bytesOut = 0;

  record({
    notes: { operation = UNKNOWN, directBytes = 0 },
    method,
    status,
    durationMs,
    bytesIn,
    bytesOut,
  }: EndedRequest): void {
    const meter = this.#meters.getOrInsertComputed(operation, () => new OperationMeter());
    meter.done(durationMs, status >= 500);
    this.#responses[statusClassOf(status)]++;
    this.#directBytes[method === 'GET' ? 'read' : 'write'] += directBytes;
    this.#bytesIn += bytesIn;
    this.#bytesOut += bytesOut;
  }

  /** The bytes include those of unfinished requests, so that a long transfer shows as a steady rate. */
  counters(server: Pick<S3Server, 'load' | 'bytesInFlight' | 'workers'> | undefined): S3Counters {
    const { bytesIn = 0, bytesOut = 0 } = server?.bytesInFlight ?? {};
    return {
      operations: [...this.#meters].map(([operation, { stats }]) => ({ operation, ...stats })),
      responses: { ...this.#responses },
      bytesIn: this.#bytesIn + bytesIn,
      bytesOut: this.#bytesOut + bytesOut,
      directBytes: { ...this.#directBytes },
      load: server?.load ?? null,
      ...(server?.workers && { workers: server.workers }),
    };
  }
}
