/**
 * The leader's side of a direct transfer. It gives the job to the transfer worker, and connects that with a draft or a
 * reader.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Draft, ObjectReader } from '../../../engine/namespace/api/object-store.js';
import type { PinnedRange } from '../../../data/storage/api/direct.js';
import type { DirectOffer } from '../api/direct.js';
import type { Digests, S3Request, S3Response } from '../api/exchange.js';
import { sealedSize } from '../encryption/content.js';
import type { CustomerKey } from '../encryption/customer-key.js';
import { S3Error } from '../protocol/errors.js';
import type { WorkerChannel } from '../remote/channel.js';
import {
  channelOver,
  type DownloadCalls,
  type LeaderCalls,
  type TransferCalls,
  type UploadCalls,
  type UploadJob,
} from './protocol.js';

/**
 * The smallest body that is transferred directly. A smaller body passes through the leader, which needs fewer round
 * trips and has a read cache. Every part but the last is larger.
 */
export const DIRECT_BYTES_MIN = 4 * MiB;

interface Call {
  readonly request: S3Request;
  readonly clock: Pick<Clock, 'yield'>;
}

/** An object as the store has it, and the customer key that decrypts it. */
export interface OpenedObject {
  readonly reader: ObjectReader;
  readonly key: CustomerKey | undefined;
}

/**
 * When it ends, no call of the worker is running. It resolves with undefined if the router has closed the connection.
 */
function delegate<T>(
  call: Call,
  { tunnel }: DirectOffer,
  work: (channel: WorkerChannel<TransferCalls>) => Promise<T>,
): Promise<T | undefined> {
  return tunnel.use(async (stream) => {
    const channel = channelOver<TransferCalls>(stream, call.clock);
    channel.serve<Pick<LeaderCalls, 'progress'>>({
      progress: (bytes, directBytes) => {
        tunnel.progress(bytes);
        call.request.notes.directBytes = directBytes;
      },
    });
    try {
      return await work(channel);
    } catch (error) {
      if (stream.destroyed && isErrno(error, 'ECONNRESET')) return undefined;
      throw error;
    } finally {
      await channel.close();
    }
  });
}

/** Works like `Body.receive` into a draft. Returns undefined if the body must pass through this server. */
export function receiveDirectly(
  call: Call,
  draft: Draft,
  { algorithm, key, part }: Pick<UploadJob, 'algorithm' | 'part'> & Pick<OpenedObject, 'key'>,
): Promise<Digests> | undefined {
  const { direct, headers, body } = call.request;
  const appendFrom = draft.appendFrom?.bind(draft);
  const { bytes = 0 } = body;
  if (direct === undefined || appendFrom === undefined || bytes < DIRECT_BYTES_MIN) return undefined;
  const storedBytes = key === undefined ? bytes : sealedSize(bytes);
  return delegate(call, direct, (channel) => {
    channel.serve<UploadCalls>({
      store: (length) =>
        appendFrom({
          length,
          encode: (recipe) => channel.call('encode', recipe),
          write: (places) => channel.call('write', places),
        }),
      append: (data) => draft.write(data),
    });
    return channel.call('upload', { headers, signing: direct.signing, algorithm, key: key?.source, part, storedBytes });
  }).then((digests) => {
    if (digests === undefined) throw new S3Error('IncompleteBody', 'The connection was closed.');
    return draft.size === storedBytes ? digests : refuse('EPROTO', 'another node has not stored all of an upload');
  });
}

/** Returns what a response has in the place of its content, or undefined if that must pass through this server. */
export function sendDirectly(
  call: Call,
  { reader, key }: OpenedObject,
  start: number,
  end: number,
): Pick<S3Response, 'transfer' | 'close'> | undefined {
  const { direct } = call.request;
  const { pinRange, info } = reader;
  if (direct === undefined || pinRange === undefined || end - start < DIRECT_BYTES_MIN) return undefined;
  const sealed = key && { key: key.source, info: { etag: info.etag, size: info.size, customerKey: info.customerKey } };
  let range: PinnedRange | undefined;
  const begun = (): PinnedRange => range ?? refuse('EPROTO', 'another node has read a range that is not open');
  const download = (channel: WorkerChannel<TransferCalls>): Promise<boolean> => {
    channel.serve<DownloadCalls>({
      begin: async (from, to) => {
        const previous = range;
        range = pinRange(from, to);
        await previous?.close();
      },
      next: (bytesMax) => begun().next(bytesMax),
      read: async (offset, bytes) => {
        const data = Buffer.allocUnsafe(bytes);
        await begun().read(offset, data);
        return data;
      },
    });
    return channel.call('download', { start, end, sealed });
  };
  return {
    transfer: async () => (await delegate(call, direct, download)) ?? false,
    close: async () => {
      await range?.close();
      await reader.close();
    },
  };
}
