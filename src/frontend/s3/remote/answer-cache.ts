/**
 * Keeps the owner's answers to a worker's reads, so that a repeated HEAD or small GET needs no call.
 *
 * The owner counts all commits of the namespace in shared memory, before anyone can see or acknowledge them. An answer
 * is kept only if that count was the same before its call and after it, and is used only while the count stays the same
 * (I11). Any commit thus empties the cache, and no kind of change needs a rule of its own. Each request is
 * authenticated and authorised again, and an answer that the permissions of a file have admitted serves only the same
 * requester.
 */
import { Buffer } from 'node:buffer';
import { MiB } from '../../../base/limits.js';
import type { ObjectInfo, VersionId } from '../../../engine/namespace/api/object-store.js';
import type { ReplicationStatus } from '../../../engine/namespace/api/outbox.js';
import type { BucketName } from './protocol.js';

/**
 * The answers that one worker keeps. They are about 2,500 descriptions, 700 objects of 4 KiB, or 60 of the largest
 * small ones.
 */
export const ANSWERS_BYTES_MAX = 4 * MiB;
/** What an answer, and each entry of its metadata, takes in the heap besides its texts. */
export const ANSWER_OVERHEAD_BYTES = 1536;
const METADATA_ENTRY_OVERHEAD_BYTES = 128;

/** The owner's answer to a HEAD or a small GET. */
export interface CachedAnswer {
  /** The description of the object. Undefined if the object does not exist. */
  readonly info?: ObjectInfo | undefined;
  /**
   * All stored bytes of the object. In an answer from the cache, they are valid only until the caller awaits anything.
   */
  readonly content?: Buffer | undefined;
  readonly replication?: ReplicationStatus | undefined;
}

/** Returns the name of an answer. Only the key, which comes last, can contain a zero byte. */
export function answerCacheKey(
  call: 'open' | 'replicationStatus',
  bucket: BucketName,
  key: string,
  version: VersionId | undefined,
): string {
  const [name, directory, owner, requester = ''] = bucket;
  const asker = typeof requester === 'string' ? requester : `${requester.uid}:${requester.gid}`;
  return `${call}\0${name}\0${directory}\0${owner}\0${asker}\0${version ?? ''}\0${key}`;
}

/**
 * Estimates the memory of an answer. A character may take two bytes, and the key is in both the question and the
 * description.
 */
function bytesOf(question: string, { info, content }: CachedAnswer): number {
  let bytes = ANSWER_OVERHEAD_BYTES + 4 * question.length + (content?.length ?? 0);
  for (const [name, value] of info?.metadata ?? []) bytes += METADATA_ENTRY_OVERHEAD_BYTES + name.length + value.length;
  return bytes;
}

export class AnswerCache {
  readonly #answers = new Map<string, CachedAnswer>();
  /** Holds all contents. Buffers of their own would stay in memory until a full collection. */
  #contents: Buffer | undefined;
  #contentBytes = 0;
  #bytes = 0;
  #commits = 0;

  /** @param commits returns the owner's present count; without it, nothing is kept */
  constructor(private readonly commits: (() => number) | undefined) {}

  /**
   * Drops outdated answers, and returns the count that `keep` needs. The caller must take it before it calls the owner.
   */
  validate(): number {
    const commits = this.commits?.() ?? 0;
    if (commits !== this.#commits) this.#clear();
    this.#commits = commits;
    return this.#commits;
  }

  get(question: string): CachedAnswer | undefined {
    this.validate();
    return this.#answers.get(question);
  }

  /** A full cache starts again, which costs each popular object one more call. */
  keep(question: string, commitsBefore: number, answer: CachedAnswer): void {
    if (this.commits === undefined || this.validate() !== commitsBefore) return;
    const bytes = bytesOf(question, answer);
    if (bytes > ANSWERS_BYTES_MAX) return;
    if (this.#bytes + bytes > ANSWERS_BYTES_MAX) this.#clear();
    this.#bytes += bytes;
    this.#answers.set(
      question,
      answer.content === undefined ? answer : { info: answer.info, content: this.#copyOf(answer.content) },
    );
  }

  #copyOf(content: Buffer): Buffer {
    this.#contents ??= Buffer.allocUnsafeSlow(ANSWERS_BYTES_MAX);
    const copy = this.#contents.subarray(this.#contentBytes, this.#contentBytes + content.length);
    this.#contentBytes += content.length;
    copy.set(content);
    return copy;
  }

  #clear(): void {
    if (this.#bytes > 0) this.#answers.clear();
    this.#contentBytes = 0;
    this.#bytes = 0;
  }
}
