/**
 * Serves one connection of a mount that has a session. Like an S3 response, an answer leaves only when all that the
 * call may have seen or changed is durable, and either the mount's lease or etcd shows that this process leads.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';
import { serialiseError } from '../../../base/serialised-error.js';
import type { Attributes, Ino, Namespace, RecordChange } from '../../../engine/namespace/api/namespace.js';
import { isControlInode } from '../../../frontend/fuse/session/control-directory.js';
import type { CallChannel, ReceivedCall } from '../call-channel.js';
import { findMethod, type ChangeHeader, type FileCallAnswer, type MountHello, type Success } from '../protocol.js';
import { bucketCalls } from './bucket-calls.js';
import { showAttributes, type AnswerNotes, type CallContext } from './call-context.js';
import { changingCalls, replayedCalls, type ChangeContext } from './changing-calls.js';
import { readingCalls } from './reading-calls.js';
import type { FileServices } from './services.js';
import type { Session } from './session.js';
import { sessionCalls, sessionChanges, type Connected } from './session-calls.js';
import { snapshotCalls } from './snapshot-calls.js';
import { StagedBlobs } from './staged-blobs.js';

/** The answer to a change brings the new attributes of this many inodes. A rename changes four. */
const CHANGED_INODES_MAX = 4;

/** The calls whose answers say nothing about the files. */
const UNCONFIRMED: ReadonlySet<string> = new Set(['reopen', 'claim', 'stage', 'discard', 'awaitRecalls']);

/** The result of a call, and the count of changes before it was read. */
interface Outcome {
  readonly success: Success;
  readonly changeCount: number;
}

const unknownCall = (name: string): never => refuse('EPROTO', `a mount has sent the unknown call ${name}`);

export class ConnectedMount {
  readonly #connected: Connected;
  readonly #namespace: Namespace;

  constructor(
    private readonly hello: MountHello,
    private readonly services: FileServices,
    readonly session: Session,
    channel: CallChannel,
  ) {
    const staged = new StagedBlobs(services.namespace.remoteFiles, channel);
    this.#connected = { services, session, staged, reopened: new Set() };
    this.#namespace = services.namespaceFor(hello);
  }

  /** @throws OperatingError if the answer could not be confirmed */
  async serve(call: ReceivedCall, reply: (answer: FileCallAnswer) => void): Promise<void> {
    const { namespace, sessions, queues, confirm } = this.services;
    const { name, header } = call;
    this.session.silentMs = 0;
    if (name === 'renew') return reply({ ok: await this.#renew() });
    const notes: AnswerNotes = { shown: [], uncached: [] };
    const outcome = await this.#runOrAnswerRemoved(call, notes).catch(asOperatingError);
    // A batch is visible before it is committed.
    await queues.idle(notes.shown);
    if (!UNCONFIRMED.has(name)) {
      await Promise.all([namespace.metadataStore.index.durable(), header.isLeased === true ? undefined : confirm()]);
    }
    if (outcome instanceof Error) return reply(serialiseError(outcome));

    // Nothing may wait from here on, or a recall could overtake the answer.
    const { roomBytes, split } = notes;
    const hasRecalls = header.change !== undefined && sessions.leases.recalled(this.session.lease) !== undefined;
    const leased = this.#lease(notes, outcome.changeCount);
    reply({
      ...outcome.success,
      leased,
      hasRecalls,
      ...(roomBytes !== undefined && { roomBytes }),
      ...(split && { split }),
    });
    this.session.lease.trim();
  }

  /** No call may be running. */
  end(): Promise<void> {
    return this.#connected.staged.discard();
  }

  async #renew(): Promise<boolean> {
    const { sessions, confirm } = this.services;
    const isGranted = await sessions.isDurable(this.session);
    this.session.lease.renew(isGranted);
    await confirm();
    return isGranted;
  }

  /** Returns the inodes about which the answer may be cached, and remembers that the mount has them. */
  #lease({ shown, uncached }: AnswerNotes, changeCount: number): Ino[] {
    const { namespace, sessions } = this.services;
    if (namespace.metadataStore.mirrors.changing !== undefined) return [];
    const isCurrent = (ino: Ino): boolean =>
      !isControlInode(ino) && !uncached.includes(ino) && sessions.leases.isUnchangedSince(changeCount, ino);
    const leased = shown.filter(isCurrent);
    for (const ino of leased) this.session.lease.show(ino);
    return leased;
  }

  async #runOrAnswerRemoved(call: ReceivedCall, notes: AnswerNotes): Promise<Outcome> {
    try {
      return await this.#run(call, notes);
    } catch (thrown) {
      notes.shown = [];
      return { success: { ok: this.services.removed.answer(call, thrown) }, changeCount: 0 };
    }
  }

  async #run({ name, given, header }: ReceivedCall, notes: AnswerNotes): Promise<Outcome> {
    const { namespace: pool, sessions, describe, layouts } = this.services;
    const context: CallContext = {
      namespace: this.#namespace,
      pool,
      files: this.session.files,
      notes,
      checkWritable: () => {
        if (this.hello.readOnly) refuse('EROFS', 'the mount is read-only');
      },
    };
    if (header.change !== undefined) return this.#change(context, header.change, name, given);
    const { changeCount } = sessions.leases;
    const method =
      findMethod(sessionCalls(context, this.#connected), name) ??
      findMethod(readingCalls(context, describe), name) ??
      findMethod(bucketCalls(context, layouts), name) ??
      findMethod(snapshotCalls(context), name) ??
      unknownCall(name);
    return { success: { ok: await method(...given) }, changeCount };
  }

  async #change(context: CallContext, header: ChangeHeader, name: string, given: unknown[]): Promise<Outcome> {
    const { sessions, watch, removed } = this.services;
    if (name !== 'setLock') context.checkWritable();
    let written: Ino[] = [];
    const make = async (writeReceipt: RecordChange): Promise<unknown> => {
      const recordChange: RecordChange = (change, result) => {
        writeReceipt(change, result);
        change.onCommit(() => {
          watch.origin = this.session.lease;
          written = [...change.inodes.keys()];
        });
      };
      const changing: ChangeContext = {
        ...context,
        recordChange,
        removed,
        alone: (ino, change) => this.#alone(ino, change),
        flushKernel: (ino) => sessions.saveWrites(ino),
      };
      const method =
        findMethod(changingCalls(changing), name) ??
        findMethod(sessionChanges(changing, this.#connected), name) ??
        unknownCall(name);
      return await method(...given);
    };
    const replay = async (result: number): Promise<unknown> =>
      await findMethod(replayedCalls(context, result), name)?.(...given);
    const ok = await this.session.once(header, make, replay);

    // The attributes are read again, because the change itself has outdated all that was read before it.
    const { changeCount } = sessions.leases;
    context.notes.shown = [];
    const changed: Attributes[] = [];
    for (const ino of written.slice(0, CHANGED_INODES_MAX)) {
      const attributes = await (async () => context.namespace.getattr(ino))().catch(ignoreOptionalStep);
      if (attributes !== undefined) changed.push(showAttributes(context, attributes));
    }
    return { success: { ok, changed }, changeCount };
  }

  #alone<T>(ino: Ino, change: () => Awaitable<T>): Promise<T> {
    const { namespace, sessions, queues } = this.services;
    return queues.run(ino, async () => {
      try {
        const result = await change();
        await namespace.remoteFiles.commit(ino);
        return result;
      } catch (thrown) {
        // Other mounts may have read what the write buffer held.
        sessions.leases.changed(new Map([[ino, undefined]]), []);
        throw thrown;
      }
    });
  }
}
