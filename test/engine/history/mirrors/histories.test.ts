/**
 * Sends random histories of the mount and of S3 to another pool, with interruptions and crashes. The mirror must equal
 * the source in every attribute, its snapshots must keep each state, and its changes after a promotion must go back.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { type Random, seededRandom } from '../../../../src/base/async/clock.js';
import type { OutgoingTransfer, ReceiveOptions } from '../../../../src/engine/namespace/api/mirrors.js';
import { lateIndex } from '../../../metadata/index/late-index.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import { collect, indexAfter, openPool, type Pool, rowsByTable, type Test } from '../../namespace/fixture.js';
import { readTree } from '../snapshots/trees.js';
import { RandomHistory, TOP } from './random-history.js';
import {
  assertSameTree,
  changesOf,
  comparable,
  dataBytesOf,
  describeTree,
  encodeStream,
  inoAt,
  outgoing,
  receiveStream,
  SOURCE,
  streamOf,
  TARGET,
} from './support.js';

const INTO = ['copies', 'top'];

class Receiving {
  #epoch = 1;
  /** The log that the pool had when it was opened. */
  #entries: Pool['log']['entries'] = [];

  constructor(
    private readonly test: Test,
    private readonly random: Random,
    public pool: Pool,
  ) {}

  /** Continues with a pool that has lost some of its last commits, but none before `kept`. */
  async crash(kept: number, storage = this.pool.storage.copy()): Promise<void> {
    const { entries } = this.pool.log;
    this.#entries = [...this.#entries, ...entries.slice(0, kept + this.random.below(entries.length - kept + 1))];
    await checkRows(indexAfter(this.#entries).index);
    this.#epoch++;
    this.pool = await openPool(this.test, { storage, entries: this.#entries, epoch: this.#epoch });
    await this.pool.namespace.idle();
  }

  async receive(sender: OutgoingTransfer, options: Partial<ReceiveOptions> = {}): Promise<void> {
    const { random } = this;
    const { transfer } = sender;
    for (;;) {
      const { mirrors } = this.pool.namespace;
      if ((await mirrors.at(INTO))?.holds?.state.id === transfer.target.id) return;
      const kept = this.pool.log.entries.length;
      const incoming = await mirrors.incoming({ pool: TARGET, path: INTO, transfer, from: 'any', ...options });
      const changes = await changesOf(sender, incoming.position, true);
      const event = random.below(5);
      if (event === 0) {
        await incoming.close();
        await receiveStream(this.pool, encodeStream(transfer, changes, incoming.position), INTO, options);
        continue;
      }
      await incoming.add(event < 3 ? changes.slice(0, random.below(changes.length + 1)) : changes);
      if (event >= 3) await incoming.finish();
      await incoming.close();
      await this.pool.namespace.idle();
      if (event % 2 === 0) await this.crash(kept);
    }
  }
}

async function history(test: Test, seed: number): Promise<number> {
  const random = seededRandom(seed);
  const source = await openPool(test, seed % 2 === 0 ? { wrap: lateIndex } : {});
  const target = new Receiving(test, random, await openPool(test));
  const changes = await RandomHistory.open(source, random);
  const path = seed % 4 === 3 ? [] : TOP;
  const { snapshots } = source.namespace;
  const states = new Map<string, Record<string, unknown>>();
  let last: string | undefined;
  let sentBytes = 0;
  const send = async (name: string, since: string | undefined, options = {}): Promise<void> => {
    const sender = await outgoing(source, name, since, path);
    const all = await changesOf(sender);
    assert.equal((await sender.measure(new AbortController().signal)).bytes, dataBytesOf(all));
    sentBytes += dataBytesOf(all);
    await target.receive(sender, options);
    assertSameTree(await describeTree(target.pool.namespace, INTO), states.get(name), `${since} to ${name}`);
    await checkRows(target.pool.index);
    last = name;
  };
  for (let round = 1; round <= 8; round++) {
    await changes.run(round === 1 ? 120 : random.below(90));
    await snapshots.create(`between-${round}`);
    await changes.run(random.below(30));
    states.set(`s${round}`, await describeTree(source.namespace, path));
    await snapshots.create(`s${round}`);
    await changes.run(random.below(20));
    if (random.below(2) === 0) await snapshots.delete(`between-${round}`);
    if (round === 8 || random.below(4) > 0) await send(`s${round}`, last);
  }

  const { namespace } = target.pool;
  const top = await inoAt(source.namespace, path);
  const copy = await inoAt(namespace, INTO);
  for (const { snapshot, state } of (await namespace.mirrors.states(TARGET, INTO)).filter(
    ({ isReceived }) => isReceived,
  )) {
    const sent = await readTree(snapshots.tree(must(snapshots.get(state.name), state.name)), top);
    assertSameTree(comparable(await readTree(namespace.snapshots.tree(snapshot), copy)), comparable(sent));
  }

  // The source has changed since its last snapshot, so the way back needs force. A lock from that time rightly forbids
  // that.
  await namespace.mirrors.promote(INTO);
  await (await RandomHistory.open(target.pool, random, INTO)).run(80);
  const expected = await describeTree(namespace, INTO);
  await namespace.snapshots.create('back');
  const present = await describeTree(source.namespace, path);
  const refusal = await receiveStream(
    source,
    await streamOf(await outgoing(target.pool, 'back', last, INTO, TARGET)),
    path,
    {
      pool: SOURCE,
      force: true,
    },
  ).then(
    () => undefined,
    (error: Error) => error.message,
  );
  if (refusal !== undefined) assert.match(refusal, /would remove or unlock/);
  assertSameTree(
    await describeTree(source.namespace, path),
    refusal === undefined ? expected : present,
    'the way back',
  );

  for (const pool of [source, target.pool]) {
    for (const { name } of pool.namespace.snapshots.all()) {
      assert.doesNotMatch(name, /^receiving/);
      await pool.namespace.snapshots.delete(name);
    }
    await pool.namespace.idle();
    await collect(pool);
    await checkRows(pool.index);
    assert.equal(pool.namespace.pins.size, 0);
    assert.deepEqual(
      [...(await rowsByTable(pool.index)).keys()].filter((table) => 'CJNQSTz'.includes(table)),
      [],
    );
  }
  return sentBytes;
}

const [first = 1, lastSeed = byTier(2, bySoak(12, 100))] =
  process.env.OSTRAKA_HISTORY_SEEDS?.split('-').map(Number) ?? [];
for (let seed = first; seed <= lastSeed; seed++) {
  void t.test(`history ${seed}`, async (test) => {
    test.ok((await history(test, seed)) > 0, 'data was sent');
  });
}
