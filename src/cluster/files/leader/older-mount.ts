/** Serves a mount of the last release, which has no session and caches nothing. */
import { asOperatingError, refuse } from '../../../base/errors.js';
import { serialiseError } from '../../../base/serialised-error.js';
import type { Namespace } from '../../../engine/namespace/api/namespace.js';
import type { ReceivedCall } from '../call-channel.js';
import { findMethod, type FileCallAnswer, type MountHello } from '../protocol.js';
import type { CallContext } from './call-context.js';
import { bufferedCalls, changingCalls } from './changing-calls.js';
import { SessionFiles } from './open-files.js';
import { readingCalls } from './reading-calls.js';
import type { FileServices } from './services.js';

/**
 * The calls whose success reveals nothing. A write only fills a buffer, and the `close` or `fsync` that acknowledges it
 * is confirmed.
 */
const UNCONFIRMED: ReadonlySet<string> = new Set(['write', 'release']);

export class OlderMount {
  /** Its kernel manages locks and appends alone, so only the mount on the leader's node may write. */
  readonly isWritable: boolean;
  readonly #namespace: Namespace;
  readonly #files = new SessionFiles();

  constructor(
    hello: MountHello,
    private readonly services: FileServices,
  ) {
    this.isWritable = hello.node === services.self && !hello.readOnly;
    this.#namespace = services.namespaceFor(hello);
  }

  /** @throws OperatingError if the answer could not be confirmed */
  async serve({ name, given }: ReceivedCall, reply: (answer: FileCallAnswer) => void): Promise<void> {
    const { namespace, sessions, confirm } = this.services;
    let answer: FileCallAnswer;
    try {
      answer = { ok: await this.#run(name, given) };
      if (UNCONFIRMED.has(name)) return reply(answer);
    } catch (thrown) {
      answer = serialiseError(asOperatingError(thrown));
      // A failed write-back is reported once, so a repeated call would hide it.
      if (name === 'flush' || name === 'fsync') return reply(answer);
    }
    await Promise.all([namespace.metadataStore.index.durable(), confirm(), sessions.leases.recalled()]);
    reply(answer);
  }

  /** No call may be running. */
  end(): Promise<void> {
    return this.#files.releaseAll();
  }

  #run(name: string, given: unknown[]): unknown {
    const { namespace: pool, describe, sessions } = this.services;
    const context: CallContext = {
      namespace: this.#namespace,
      pool,
      files: this.#files,
      notes: { shown: [], uncached: [] },
      checkWritable: () => {
        if (!this.isWritable) refuse('EROFS', 'only the mount on the leader of the partition is writable');
      },
    };
    const changes = changingCalls({
      ...context,
      recordChange: () => undefined,
      removed: this.services.removed,
      alone: (_ino, change) => change(),
      flushKernel: (ino) => sessions.saveWrites(ino),
    });
    const change = findMethod(changes, name);
    if (change !== undefined) context.checkWritable();
    const others = { ...readingCalls(context, describe), ...bufferedCalls(context, this.isWritable) };
    const method = change ?? findMethod(others, name) ?? refuse('EPROTO', `a mount has sent the unknown call ${name}`);
    return method(...given);
  }
}
