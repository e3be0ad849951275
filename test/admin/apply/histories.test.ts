/**
 * Draws histories of files, changes by hand, starts, kills in the middle and restores, on a simulated pool.
 *
 * - After `apply --prune` of a file, the pool equals a new one that was given only that file, apart from what the file
 *   does not name and the operator has changed by hand.
 * - A start gives nobody access, and lets no rule delete, unless the part of its file that concerns this has changed.
 * - No run gives a key a secret that a command has revoked.
 * - A dry run changes nothing, and lists what the real run then does.
 *
 * OSTRAKA_SEEDS=FIRST-LAST chooses other histories.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import type { ApplyFinding } from '../../../src/admin/apply/entries.js';
import { allPages } from '../../../src/admin/paging.js';
import { orElse } from '../../../src/base/errors.js';
import { Dice } from '../../operator/dice.js';
import { contentsOf } from './file-text.js';
import { describePool, listPowers, type Power } from './pool-picture.js';
import { drawHandChange, editFile, emptyFile, type DrawnFile } from './random-files.js';
import { SimulatedServer, type Kill, type Outcome } from './simulated-server.js';

const [first = 1, last = first] = (process.env.OSTRAKA_SEEDS ?? '1-12').split('-').map(Number);
const STEPS = 40;
const counts = { starts: 0, unchangedStarts: 0, kills: 0, restores: 0, comparisons: 0, drift: 0, pruned: 0 };

interface Start {
  readonly file: DrawnFile;
  readonly prune: boolean;
}

const contents = (file: DrawnFile) => contentsOf(JSON.stringify(file));
const failures = ({ findings }: Outcome): ApplyFinding[] => findings.filter(({ outcome }) => outcome === 'failed');

/** Returns the part of a start's file that has a say in a power. */
function partFor({ file, prune }: Start, { bucket, user }: Power): string {
  const accounts =
    user === undefined ? [] : [file.policies, file.groups, user in file.users, { ...file.users[user], quota: null }];
  return JSON.stringify([prune, bucket in file.buckets, { ...file.buckets[bucket], quota: null }, accounts]);
}

/** Returns true if the file says something about a path of `describePool`. */
function namesPath(file: DrawnFile, path: string): boolean {
  const [kind = '', name = '', field = '', rule = '', part] = path.split('/');
  if (kind === 'snapshots') return name in file.snapshots;
  if (kind === 'policy') return name in file.policies;
  if (kind === 'key') {
    const key = Object.values(file.users).find(({ keys = {} }) => name in keys)?.keys?.[name];
    return key !== undefined && (field !== 'disabled' || 'disabled' in key);
  }
  const subject = { group: file.groups, user: file.users, bucket: file.buckets }[kind]?.[name];
  if (subject === undefined || field !== 'lifecycle') {
    return subject !== undefined && (field === 'exists' || field in subject);
  }
  const wanted = file.buckets[name]?.lifecycle?.[rule];
  return wanted !== undefined && (part !== 'disabled' || wanted === 'none' || 'disabled' in (wanted as object));
}

class History {
  readonly log: string[] = [];
  #file = emptyFile();
  readonly #earlierFiles = [emptyFile()];
  /** The last start that applied its whole file, and the later ones. */
  #starts: Start[] = [{ file: emptyFile(), prune: false }];
  /** The beginnings of the paths that were changed by hand. */
  readonly #touched = new Set<string>();
  readonly #revoked = new Set<string>();

  constructor(
    private readonly dice: Dice,
    public server: SimulatedServer,
    private readonly hasOperator: boolean,
  ) {}

  #secrets(): Map<string, string> {
    return new Map(this.server.host.store.accounts.accessKeys().map(({ id, secret }) => [id, secret]));
  }

  #kill(): Kill | undefined {
    const { dice } = this;
    return dice.oneIn(2)
      ? { request: dice.pick([1, 1, 2, 3, 6]), delayMs: dice.pick([0, 1, 5, 50]), cutsPower: dice.oneIn(2) }
      : undefined;
  }

  async #run(
    file: DrawnFile,
    mode: { prune: boolean; atStart?: boolean; dryRun?: boolean },
    kill?: Kill,
  ): Promise<Outcome> {
    const before = this.#secrets();
    const outcome = await this.server.apply(await contents(file), mode, kill);
    const lines = outcome.findings.map(
      ({ outcome: what, subject, action, reason = '' }) => `\n    ${what} ${subject}: ${action} ${reason}`,
    );
    this.log.push(
      `${JSON.stringify(mode)} ${outcome.isKilled ? 'killed' : ''} ${JSON.stringify(file)}${lines.join('')}`,
    );
    for (const [id, secret] of this.#secrets()) {
      assert(before.get(id) === secret || !this.#revoked.has(secret), `the revoked secret of ${id} works again`);
    }
    counts.kills += Number(outcome.isKilled);
    counts.drift += outcome.findings.filter(({ state }) => state === 'drifted').length;
    counts.pruned += outcome.findings.filter((each) => each.state === 'left-over' && each.outcome === 'changed').length;
    return outcome;
  }

  edit(): void {
    const { dice } = this;
    this.#file = dice.oneIn(4) ? dice.pick(this.#earlierFiles) : editFile(dice, this.#file, dice.pick([1, 3, 12]));
    this.#earlierFiles.push(this.#file);
  }

  async changeByHand(): Promise<void> {
    for (let tries = this.hasOperator ? 4 : 0; tries > 0; tries--) {
      const [request, paths] = drawHandChange(this.dice);
      const before = this.#secrets();
      const isDone = await this.server.request(request).then(() => true, orElse(false));
      if (!isDone) continue;
      for (const [id, secret] of before) {
        if (this.#secrets().get(id) !== secret) this.#revoked.add(secret);
      }
      this.log.push(`by hand: ${JSON.stringify(request)}`);
      for (const path of paths) this.#touched.add(path);
    }
  }

  async start(): Promise<void> {
    const { dice } = this;
    const start = dice.oneIn(2) ? dice.pick(this.#starts) : { file: this.#file, prune: dice.oneIn(2) };
    await this.server.restart(dice.oneIn(2));
    const before = new Set((await listPowers(this.server)).map(({ text }) => text));
    const outcome = await this.#run(start.file, { prune: start.prune, atStart: true }, this.#kill());
    const gained = (await listPowers(this.server)).filter(({ text }) => !before.has(text));
    for (const power of gained) {
      const hasChanged = this.#starts.some((earlier) => partFor(earlier, power) !== partFor(start, power));
      assert(hasChanged, `after a start with the same file, ${power.text}`);
    }

    counts.starts++;
    counts.unchangedStarts += Number(this.#starts.every((earlier) => earlier === start));
    const isComplete = !outcome.isKilled && failures(outcome).length === 0;
    this.#starts = isComplete ? [start] : [...this.#starts, start];
  }

  async apply(): Promise<void> {
    await this.#run(this.#file, { prune: this.dice.oneIn(2) }, this.#kill());
  }

  async pruneAndCompare(): Promise<void> {
    const file = this.#file;
    const before = await describePool(this.server);
    const planned = await this.#run(file, { prune: true, dryRun: true });
    assert.deepEqual(await describePool(this.server), before, 'a dry run changes nothing');
    const outcome = await this.#run(file, { prune: true });
    assert.deepEqual(outcome.findings, planned.findings, 'a dry run lists what the real run does');
    if (failures(outcome).length > 0) {
      // Only something that the operator has added can stand in the way: a holder of a left-over, or a block.
      const isExplained = ({ reason = '' }: ApplyFinding): boolean =>
        /is attached to|is in use by|Block Public|was refused/.test(reason);
      assert(this.hasOperator && failures(outcome).every(isExplained), 'the pool takes the whole file');
      for (const { subject } of failures(outcome)) this.#touched.add(`${subject.replace(/ "(.*)"/, '/$1')}/`);
      return;
    }

    const fresh = await SimulatedServer.create();
    assert.deepEqual(failures(await fresh.apply(await contents(file), { prune: true })), []);
    const expected = await describePool(fresh);
    const actual = await describePool(this.server);
    for (const path of new Set([...expected.keys(), ...actual.keys()])) {
      const isOperators = !namesPath(file, path) && [...this.#touched].some((start) => path.startsWith(start));
      const isRevoked = outcome.findings.some(
        ({ outcome: what, subject }) => what === 'skipped' && subject === `key "${path.split('/')[1]}"`,
      );
      if (!isOperators && !isRevoked) assert.equal(actual.get(path), expected.get(path), `${path} is as in a new pool`);
    }
    const again = await this.#run(file, { prune: true });
    assert.deepEqual(
      again.findings.filter(({ outcome: what }) => what !== 'warning' && what !== 'skipped'),
      [],
      'a second run finds nothing',
    );
    counts.comparisons++;
  }

  /** The accounts and the record travel as in a backup. The buckets and the definitions are copied by requests. */
  async restore(): Promise<void> {
    const old = this.server;
    const restored = await SimulatedServer.create();
    await restored.importAccounts(old, true);
    for (const { bucket: name, owner, versioning } of await allPages(old, 'bucket-list')) {
      const { policy, own_public_access_blocks: blocks = [] } = await old.request({ verb: 'bucket-show', name });
      const { rules: Rules } = await old.request({ verb: 'lifecycle-show', bucket: name });
      await restored.request({
        verb: 'bucket-create',
        name,
        owner: owner ?? undefined,
        versioning: { state: versioning ?? undefined },
      });
      await restored.request({ verb: 'bucket-set', name, policy });
      await restored.request({ verb: 'bucket-set', name, private: blocks.length > 0 });
      if (Rules.length > 0) {
        await restored.request({ verb: 'lifecycle-set', bucket: name, document: JSON.stringify({ Rules }) });
      }
    }
    this.server = restored;
    this.log.push('restored');
    counts.restores++;
  }
}

for (let seed = first; seed <= last; seed++) {
  await t.test(`history ${seed}`, async (t) => {
    const dice = new Dice(`apply ${seed}`);
    const history = new History(dice, await SimulatedServer.create(), seed % 3 !== 0);
    const steps = [
      'edit',
      'edit',
      'edit',
      'start',
      'start',
      'start',
      'start',
      'apply',
      'changeByHand',
      'changeByHand',
      'pruneAndCompare',
    ] as const;
    try {
      for (let step = 0; step < STEPS; step++) await history[dice.oneIn(25) ? 'restore' : dice.pick(steps)]();
      await history.pruneAndCompare();
    } catch (error) {
      t.comment(history.log.join('\n'));
      throw error;
    }
    t.same(await history.server.findings(), [], 'the index is intact');
  });
}

t.comment(JSON.stringify(counts));
t.ok(last - first < 5 || Object.values(counts).every((count) => count > 0), 'the histories had every kind of event');
