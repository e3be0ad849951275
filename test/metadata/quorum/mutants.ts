/**
 * Variants of the quorum code that each leave out one safety rule, so that tests can show that the checks detect its
 * absence. The product has no hooks for this. A mutant is a temporary copy of the compiled modules with a few text
 * replacements. Each replacement must match exactly once, so a change to the product that makes one stale fails the
 * test.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { assert } from '../../../src/base/assert.js';
import { MembershipWriter } from '../../../src/data/disk/identity/membership-writer.js';
import { changeMembers } from '../../../src/metadata/quorum/change-membership.js';
import { openQuorumLog } from '../../../src/metadata/quorum/open.js';

/** The entry points of the product, unchanged. */
export const intact = { openQuorumLog, changeMembers, MembershipWriter };

/** The same entry points, of the product or of a mutant. */
export type Variant = typeof intact;

/** `from` is matched against compiled JavaScript. A space in it matches any run of white space. */
type Patch = readonly [module: string, from: string, to: string];

const LEADER = 'metadata/quorum/leader/leading-log.js';
const LINK = 'metadata/quorum/voters/voter-link.js';
const PLAN = 'metadata/quorum/voters/voter-plan.js';
const READER = 'metadata/quorum/files/voter-reader.js';
const WRITER = 'metadata/quorum/files/voter-writer.js';
const CHANGE = 'metadata/quorum/change-membership.js';
const MEMBERSHIP = 'data/disk/identity/membership-writer.js';

const mutations = {
  /** Acknowledges entries that were written but not synced. */
  skipSync: [
    [
      WRITER,
      'file.writeSynced(at, buffers, QUORUM_DIRECTORY)',
      'file.write(at, buffers).then(() => disk.list(QUORUM_DIRECTORY)).then((all) => all.map((name) => name + "/").join(""))',
    ],
    [WRITER, 'ahead > low', 'true'],
    [WRITER, 'file.writeSynced(at, bytes)', 'file.write(at, bytes)'],
  ],
  /** Acknowledges an entry as soon as one voter has it. */
  acknowledgeEarly: [
    ['metadata/quorum/voters/voter-set.js', 'reachedBy(this.#voters, needed,', 'reachedBy(this.#voters, 1,'],
  ],
  /** Leads without writing promises. */
  skipPromise: [
    ['metadata/quorum/recovery.js', 'await writePromise(voter.disk, this.identity(voter.number), epoch)', ''],
    [LINK, '!image.names.promises.includes(epoch)', 'false'],
  ],
  /** Ignores promises of higher epochs after a write. */
  skipFence: [[LINK, 'if (promised > epoch)', 'if (false)']],
  /** Treats a voter that is damaged below its mark as merely behind. */
  ignoreMark: [[READER, 'broken: reader.broken', 'broken: reader.missing']],
  /** Serves before an entry of the leader's own epoch is on a majority. */
  skipLead: [
    [
      LEADER,
      'while (this.#replicated < position) { if (!this.#hasMajority)',
      'this.#durable = position; while (false) { if (false)',
    ],
  ],
  /** Discards the entries that follow a rewritten entry. */
  cutOnRewrite: [
    [READER, 'this.table.put(found.record,', 'this.table.cut(before.position); this.table.put(found.record,'],
  ],
  /** Applies entries to durable replicas before the entries are durable. */
  applyEarly: [[LINK, 'this.#context.durablePosition()', 'this.#context.target()']],
  /** Continues a voter's log after its last readable entry, synced or not, instead of after its mark. */
  trustUnsynced: [
    [PLAN, 'synced = mark?.point.position', 'synced = common'],
    [PLAN, 'first = mark?.first', 'first = table.files[0]?.id'],
  ],
  /** Changes the voters again before an entry is durable under the current voters. */
  skipChangeEntry: [
    [CHANGE, 'await log.changeVoters(describeVoters(before))', ''],
    [CHANGE, 'await log.changeVoters(describeVoters(next))', 'log.changeVoters(describeVoters(next)).catch(() => {})'],
  ],
  /** Changes the membership without first stamping it with the leader's epoch. */
  skipStamp: [[MEMBERSHIP, 'this.#stampedIn !== epoch', 'false']],
  /** Accepts a membership change that reached only a minority of the voters. */
  skipMajority: [
    [MEMBERSHIP, 'there * 2 <= voters.length', 'false'],
    [MEMBERSHIP, 'have * 2 > voters.length', 'true'],
  ],
} satisfies Record<string, readonly Patch[]>;

const SOURCE = new URL('../../../src/', import.meta.url);
const RELATIVE_IMPORT = /(?<=\bfrom ["'])\.[^"']+\.js(?=["'])/g;

function applyPatch(text: string, [module, from, to]: Patch): string {
  const parts = text.split(new RegExp(from.replace(/[.*+?^${}()|[\]\\]/g, '\\$&').replaceAll(' ', '\\s+')));
  assert(parts.length === 2, `stale mutation: "${from}" occurs ${parts.length - 1} times in ${module}`);
  return parts.join(to);
}

/**
 * Loads the mutant with this name. Only the patched modules and their importers are copied. All others are shared with
 * the product.
 */
export async function mutant(name: keyof typeof mutations): Promise<Variant> {
  const unapplied = new Set<Patch>(mutations[name]);
  const directory = mkdtempSync(join(tmpdir(), 'ostraka-mutant-'));
  const resolved = new Map<string, string>();
  /** Returns the URL of the module's copy, or its own URL if the mutation does not affect it. */
  const resolve = (url: string): string => {
    const known = resolved.get(url);
    if (known !== undefined) return known;
    let text = readFileSync(new URL(url), 'utf8').replace(/^\/\/# sourceMappingURL=.*/m, '');
    const patches = [...unapplied].filter(([module]) => new URL(module, SOURCE).href === url);
    for (const patch of patches) {
      text = applyPatch(text, patch);
      unapplied.delete(patch);
    }
    let affected = patches.length > 0;
    text = text.replace(RELATIVE_IMPORT, (specifier) => {
      const original = new URL(specifier, url).href;
      const target = resolve(original);
      affected ||= target !== original;
      return target;
    });
    const result = affected ? pathToFileURL(join(directory, `${resolved.size}.mjs`)).href : url;
    if (affected) writeFileSync(new URL(result), text);
    resolved.set(url, result);
    return result;
  };
  const load = async (module: string): Promise<Variant> =>
    (await import(resolve(new URL(module, SOURCE).href))) as Variant;
  try {
    const variant = {
      openQuorumLog: (await load('metadata/quorum/open.js')).openQuorumLog,
      changeMembers: (await load(CHANGE)).changeMembers,
      MembershipWriter: (await load(MEMBERSHIP)).MembershipWriter,
    };
    assert(unapplied.size === 0, `stale mutation: ${name} patches a module that is not imported`);
    return variant;
  } finally {
    rmSync(directory, { recursive: true });
  }
}
