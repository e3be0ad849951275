/**
 * Replicates the directory of the first client into another directory of the pool, while that client works. After every
 * crash the mirror must equal one snapshot of that directory, and no older one than was acknowledged (I3, I4).
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { isDirectory } from '../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import type { Snapshot } from '../../../src/engine/namespace/api/snapshots.js';
import { comparable, inoAt, SOURCE, TARGET } from '../../engine/history/mirrors/support.js';
import { readLive, readTree } from '../../engine/history/snapshots/trees.js';
import { expect } from '../violation.js';
import { Session } from './session.js';

const FROM = ['c0'];
const numberOf = (name: string | undefined): number => Number(/^sent-(\d+)$/.exec(name ?? '')?.[1] ?? 0);

export class MirrorClient extends Session {
  #count = 0;
  #acknowledged = 0;

  get #into(): string[] {
    return [this.name, 'copy'];
  }

  start(random: Random): void {
    this.begin(this.#run(random));
  }

  async #run(random: Random): Promise<void> {
    const { value: received, error } = await this.call(() => this.#transfer(random));
    // An earlier transfer that a fault has interrupted may have been completed meanwhile.
    if (error !== undefined) {
      return ['EALREADY', 'ESTALE'].includes(error.code) && this.troubled
        ? undefined
        : this.excuse(error, 'replica:transfer');
    }
    this.world.count(received === undefined ? 'replicas: transfers interrupted' : 'replicas: transfers completed');
    this.#acknowledged = received ?? this.#acknowledged;
    if (received !== undefined && random.below(3) === 0) await this.compare();
  }

  /** Returns the number of the snapshot that it has published. */
  async #transfer(random: Random): Promise<number | undefined> {
    const { mirrors, snapshots } = this.namespace;
    const { holds, receipt } = (await mirrors.at(this.#into)) ?? {};
    const resumed = receipt?.phase === 'staging' ? snapshots.get(receipt.transfer.target.name) : undefined;
    if (resumed === undefined) this.#count++;
    const snapshot = resumed ?? (await snapshots.create(`sent-${this.#count}`));
    const since = snapshots.get(
      (receipt === undefined ? holds : (await mirrors.at(this.#into))?.holds)?.state.name ?? '',
    );
    const sender = await mirrors.outgoing({ pool: SOURCE, snapshot, since, path: FROM });
    const incoming = await mirrors.incoming({ pool: TARGET, path: this.#into, transfer: sender.transfer, from: 'any' });
    let kept: Snapshot;
    try {
      for await (const changes of sender.changes(incoming.position, false, true)) {
        // The comparison expects whole files, and a fault of the moment must not put a gap into one.
        if (sender.missing.count > 0) return undefined;
        const isCut = random.below(5) === 0;
        await incoming.add(isCut ? changes.slice(0, random.below(changes.length)) : changes);
        if (isCut) return undefined;
      }
      ({ snapshot: kept } = await incoming.finish());
    } finally {
      await incoming.close();
    }
    for (const { id, name } of snapshots.all()) {
      if (name.startsWith('sent-') && id !== kept.id && id !== snapshot.id) await snapshots.delete(name);
    }
    return numberOf(snapshot.name);
  }

  async compare(): Promise<void> {
    const { namespace } = this;
    const { snapshots, metadataStore } = namespace;
    const top = await this.must(() => metadataStore.dirent(this.directory, 'copy'));
    const name = metadataStore.mirrors.get(top?.ino ?? 0)?.holds?.state.name;
    expect(
      numberOf(name) >= this.#acknowledged,
      'I4 prefix',
      `the mirror has ${name}, but sent-${this.#acknowledged} was acknowledged`,
    );
    if (top === undefined || name === undefined) return;
    const before = snapshots.all().find(({ id }) => id === metadataStore.mirrors.changing?.receipt?.before);
    if (before !== undefined) this.world.count('replicas: compared while they changed');
    const found = await this.must(() =>
      before === undefined ? readLive(namespace, top.ino) : readTree(snapshots.tree(before), top.ino),
    );
    const sent = await this.must(async () =>
      readTree(snapshots.tree(must(snapshots.get(name), name)), await inoAt(namespace, FROM)),
    );
    expect(isDeepStrictEqual(comparable(found), comparable(sent)), 'I3 one swap', `the mirror differs from ${name}`);
  }

  async removeAll(): Promise<void> {
    const { namespace } = this;
    await this.compare();
    if ((await this.must(() => namespace.mirrors.at(this.#into))) !== undefined) {
      await this.must(() => namespace.mirrors.promote(this.#into));
    }
    for (const { name } of namespace.snapshots.all()) {
      if (name.startsWith('sent-')) await this.must(() => namespace.snapshots.delete(name));
    }
    await this.must(() => this.#empty(this.directory));
  }

  async #empty(directory: Ino): Promise<void> {
    const { namespace } = this;
    const entries: { name: string; ino: Ino; type: number }[] = [];
    await namespace.readdir(directory, 2, false, (entry) => entries.push(entry) > 0);
    for (const { name, ino, type } of entries) {
      if (isDirectory(type)) await this.#empty(ino);
      await (isDirectory(type) ? namespace.rmdir(directory, name) : namespace.unlink(directory, name));
    }
  }
}
