/**
 * The calls between a leader's S3 server and a transfer worker. Nodes of different releases meet here, so a change
 * needs a new DIRECT_VERSION.
 */
import type { Duplex } from 'node:stream';
import type { Clock } from '../../../base/async/clock.js';
import { MessageStream } from '../../../base/async/message-stream.js';
import { BLOB_BYTES_MAX, MiB } from '../../../base/limits.js';
import type { ObjectInfo } from '../../../engine/namespace/api/object-store.js';
import type { BlobSender, DirectSpan } from '../../../data/storage/api/direct.js';
import type { ChunkSigning } from '../api/direct.js';
import type { ChecksumAlgorithm, Digests } from '../api/exchange.js';
import type { KeySource } from '../encryption/customer-key.js';
import { WorkerChannel, type Methods } from '../remote/channel.js';
import { ignoreDisconnect } from '../../../base/expected-errors.js';

/** One message can hold the answers to several calls for such pieces. */
const MESSAGE_BYTES_MAX = BLOB_BYTES_MAX + 1 * MiB;

/** What a transfer worker needs to receive, verify and encrypt the body of an upload. */
export interface UploadJob {
  readonly headers: ReadonlyMap<string, string>;
  readonly signing: ChunkSigning | undefined;
  readonly algorithm: ChecksumAlgorithm | undefined;
  readonly key: KeySource | undefined;
  readonly part: number;
  /** The length of the content as the draft gets it. */
  readonly storedBytes: number;
}

/** The range of an object that a transfer worker is to send to the client. */
export interface DownloadJob {
  readonly start: number;
  readonly end: number;
  /** With a customer key, the offsets above are those of the plaintext. */
  readonly sealed:
    { readonly key: KeySource; readonly info: Pick<ObjectInfo, 'etag' | 'size' | 'customerKey'> } | undefined;
}

/**
 * The calls from the leader to a transfer worker. The first is `upload` or `download`, and the answer to that ends the
 * transfer.
 */
export interface TransferCalls extends BlobSender {
  /** Resolves once all content is in the draft and has been verified. */
  upload: (job: UploadJob) => Promise<Digests>;
  /** Resolves with false if the client has left. */
  download: (job: DownloadJob) => Promise<boolean>;
}

/** The calls with which a transfer worker adds content to the leader's draft. */
export interface UploadCalls {
  /**
   * Appends the blob that the worker holds, by means of `encode` and `write`. After false, only `append` may follow.
   */
  store: (bytes: number) => Promise<boolean>;
  append: (data: Uint8Array) => Promise<void>;
}

/**
 * The calls with which a transfer worker learns where the parts of a range are stored, or has the leader read them. The
 * leader answers from a `PinnedRange`.
 */
export interface DownloadCalls {
  /** Closes the previous range. */
  begin: (start: number, end: number) => Promise<void>;
  next: (bytesMax: number) => Promise<DirectSpan>;
  read: (offset: number, bytes: number) => Promise<Uint8Array>;
}

/** All calls from a transfer worker to the leader. */
export interface LeaderCalls extends UploadCalls, DownloadCalls {
  /** @param directBytes the content that has avoided the leader */
  progress: (bytes: number, directBytes: number) => void;
}

/** Returns a channel that closes with the stream. */
export function channelOver<Remote extends Methods<Remote>>(
  stream: Duplex,
  clock: Pick<Clock, 'yield'>,
): WorkerChannel<Remote> {
  const messages = new MessageStream(stream, MESSAGE_BYTES_MAX);
  const channel = new WorkerChannel<Remote>({ send: (payload) => void messages.write({ call: 0, payload }), clock });
  const listen = async (): Promise<void> => {
    for (;;) channel.receive((await messages.read()).payload);
  };
  void listen()
    .catch(ignoreDisconnect)
    .then(() => {
      stream.destroy();
      return channel.close();
    });
  return channel;
}
