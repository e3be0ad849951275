/**
 * Tests that the simulation finds bugs. Each mutation removes one rule, and targeted histories must then break the
 * guarantee that the rule protects and no other. The same histories pass with all rules in place.
 */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { byTier } from '../../support/tier.js';
import { collidingHashes, slowMoves } from './dedup-mutations.js';
import { faultyEncoder } from './digest-mutations.js';
import { run } from '../driver.js';
import { mutations, slowReads, slowSyncs } from './mutations.js';
import { cutsOnceDurable, killedWorkers, onVersions, profiles, type Profile } from './profiles.js';
import { Violation, type Rule } from '../violation.js';
import type { Mutation } from './mutation.js';

interface Expected {
  readonly invariant: string;
  readonly profile: Profile;
  /** The rules that catch the mutation, each with the expected message. */
  readonly caught: readonly (readonly [Rule, RegExp])[];
  /** Where the first one is found: few histories notice some of them. */
  readonly from?: number;
  /** What stays with all rules in force. */
  readonly control?: Mutation;
}

const SEEDS_MAX = 40;
const unreadable = /cannot read/;
const behind = /recovered \d+ entries/;
const believesCopy = [
  ['I9 one owner', /wrote to disk \d of a copy/],
  ['I4 prefix', behind],
] as const;

const ofSnapshots = (text: RegExp): Expected => ({
  invariant: 'I12',
  profile: profiles.snapshots,
  caught: [['I12 history', text]],
});

const ofVersions = (profile: Profile, text: RegExp): Expected => ({
  invariant: 'I12',
  profile,
  caught: [['I12 history', text]],
});
const lostVersion = /was shown, and is lost|has the versions/;

const expected: Readonly<Record<keyof typeof mutations, Expected>> = {
  'write a place once': {
    invariant: 'I1',
    profile: profiles.rot,
    from: 9,
    caught: [['I1 written once', /is written, after/]],
  },
  'give each epoch segments of its own': {
    invariant: 'I1',
    profile: profiles.epochs,
    caught: [['I1 written once', /which is of epoch 1|is written, after/]],
  },
  'sync data before the log': { invariant: 'I2', profile: cutsOnceDurable('save', 0), caught: [['bytes', unreadable]] },
  'declare a disk offline': {
    invariant: 'I2',
    profile: profiles.degradedWrites,
    caught: [['I2 data before pointer', /no disk was declared out/]],
  },
  'record what is endangered': {
    invariant: 'I2',
    profile: profiles.degradedDeaths,
    caught: [
      ['rows', /lacks \d+ (shard that is|shards that are) not recorded as missing/],
      ['heal', /shards are not there/],
    ],
  },
  'commit in one transaction': {
    invariant: 'I3',
    profile: profiles.cutsInEntries,
    from: 6,
    caught: [
      ['I3 one swap', /no version that it had/],
      ['rows', /./],
    ],
  },
  'sync the log': {
    invariant: 'I4',
    profile: cutsOnceDurable('write', 0),
    caught: [
      ['I4 durable', behind],
      ['I7 m losses', /the pool is read-only/],
    ],
  },
  'wait for a majority': {
    invariant: 'I4',
    profile: cutsOnceDurable('write', 1, { disks: 3 }),
    from: 2,
    caught: [['I4 durable', behind]],
  },
  'look for data behind the barrier': {
    invariant: 'I4',
    profile: profiles.cutsWhileFlushing,
    from: 8,
    caught: [['bytes', unreadable]],
  },
  'apply to replicas behind the barrier alone': {
    invariant: 'I4',
    profile: profiles.pausesAfterSave,
    caught: [['I4 durable', /the replica of voter/]],
    control: slowSyncs,
  },
  'free late': { invariant: 'I5', profile: profiles.cutsAfterUnlink, from: 3, caught: [['bytes', unreadable]] },
  'free what nobody reads': {
    invariant: 'I5',
    profile: profiles.slowReads,
    caught: [
      ['bytes', unreadable],
      // It looked once more, and found what is there by then.
      ['bytes', /began before it was cut/],
    ],
    control: slowReads,
  },
  'verify frames': {
    invariant: 'I6',
    profile: profiles.rot,
    from: 4,
    caught: [
      ['bytes', /differs at/],
      ['I3 one swap', /no version that it had/],
    ],
  },
  'bind records to their places': {
    invariant: 'I6',
    profile: profiles.misplaced,
    from: 3,
    caught: [
      ['bytes', /differs at/],
      ['I3 one swap', /no version that it had/],
    ],
  },
  'compare digests in reads': {
    invariant: 'I6',
    profile: profiles.otherHistory,
    caught: [
      ['bytes', /differs at/],
      ['I3 one swap', /no version that it had/],
    ],
  },
  'compare digests in a scrub': {
    invariant: 'I6',
    profile: profiles.otherHistory,
    caught: [['heal', /does not match its digest/]],
  },
  'compare a rebuilt shard with its digest': {
    invariant: 'I6',
    profile: profiles.degradedWrites,
    caught: [['heal', /does not match its digest/]],
    control: faultyEncoder,
  },
  'save inodes for a snapshot': ofSnapshots(/has other attributes|cannot be read/),
  'save names for a snapshot': ofSnapshots(/has lost its entry/),
  'save listings for a snapshot': ofSnapshots(/has other entries/),
  'save extended attributes for a snapshot': ofSnapshots(/has other extended attributes/),
  'save older versions for a snapshot': ofVersions(profiles.versionsInSnapshots, /has other rows/),
  'save bytes for a snapshot': ofSnapshots(/differs at/),
  'count the references of saved extents': ofSnapshots(/cannot be read: EIO/),
  'keep the rows that an older snapshot needs': ofSnapshots(/has other|has lost|cannot be read/),
  'move ranges to the older snapshot': ofSnapshots(/differs at/),
  'release what a deleted snapshot has saved': {
    invariant: 'I10',
    profile: profiles.snapshots,
    caught: [['rows', /data is saved for snapshot/]],
  },
  'answer when a snapshot is durable': {
    invariant: 'I4',
    profile: profiles.cutsAfterSnapshots,
    caught: [['I4 prefix', /acknowledged snapshot/]],
  },
  'answer when a revocation is durable': {
    invariant: 'I4',
    profile: profiles.cutsAfterRevocations,
    caught: [['I4 prefix', /^I4 prefix: accounts: /]],
  },
  'keep a version at a PUT': ofVersions(onVersions('versioned', [], ['put', 'put']), lostVersion),
  'keep a version at an unlink': ofVersions(onVersions('versioned', [], ['put', 'unlink']), lostVersion),
  'keep versions at a rename': ofVersions(onVersions('versioned', ['put'], ['rename']), lostVersion),
  'keep a version at an overwrite': ofVersions(onVersions('versioned', ['put'], ['truncate']), lostVersion),
  'copy an older version before a descriptor changes it': ofVersions(
    onVersions('versioned', [], ['put', 'writeAmidOthers']),
    /has the versions|has other bytes/,
  ),
  'end a version that is shown': ofVersions(onVersions('versioned', [], ['write', 'list', 'rename']), lostVersion),
  'begin a version at each open': ofVersions(onVersions('versioned', ['put'], ['writeAmidOthers']), lostVersion),
  'show an id when it is durable': ofVersions(
    onVersions('versioned', [], ['write', 'list'], true),
    /was shown, and is lost/,
  ),
  'answer when a version is durable': ofVersions(onVersions('versioned', [], ['put'], true), /was shown, and is lost/),
  'free a deleted version': {
    invariant: 'I10',
    profile: onVersions('versioned', [], ['put']),
    caught: [['rows', /has no name/]],
  },
  'guard locks in each transaction': ofVersions(
    onVersions('locked', ['configure'], ['put', 'unlink']),
    /unlink succeeds despite a lock/,
  ),
  'check the lock before a permanent removal': ofVersions(
    onVersions('locked', ['configure'], ['write', 'deleteVersion']),
    /delete version succeeds despite a lock/,
  ),
  'require the bypass for governance mode': ofVersions(
    onVersions('locked', ['configure'], ['put', 'deleteVersion']),
    /delete version succeeds despite a lock/,
  ),
  'end a retention on time': ofVersions(
    onVersions('locked', [], ['put', 'lock']),
    /is refused without a lock in force/,
  ),
  'commit a write before its file is locked': ofVersions(
    onVersions('locked', [], ['put', 'interruptWrite']),
    /lock during a write is refused/,
  ),
  'keep moved data for the index backup': {
    invariant: 'I14',
    profile: profiles.movesAfterBackup,
    caught: [['I14 going back', /has not changed/]],
  },
  'free nothing until a recovery is accepted': {
    invariant: 'I14',
    profile: profiles.movesAfterBackup,
    caught: [['I14 going back', /has freed blob/]],
  },
  'keep a duplicate for the index backup': {
    invariant: 'I14',
    profile: profiles.sharingAfterBackup,
    caught: [['I14 going back', /has not changed/]],
  },
  'compare bytes before sharing them': {
    invariant: 'dedup',
    profile: profiles.duplicates,
    caught: [['bytes', /differs at/]],
    control: collidingHashes,
  },
  'share only an unchanged extent': {
    invariant: 'dedup',
    profile: profiles.writesDuringDedup,
    caught: [['bytes', /differs at/]],
    control: slowMoves,
  },
  'share only an original that still exists': {
    invariant: 'I5',
    profile: profiles.vanishingOriginals,
    from: 7,
    // The transaction refuses a reference to a blob without a row.
    caught: [['jobs', /the index has no location of blob/]],
    control: slowMoves,
  },
  'compare parity with data': {
    invariant: 'I8',
    profile: profiles.wrongParity,
    caught: [['heal', /does not match its digest/]],
  },
  'scrub the replicas': {
    invariant: 'I8',
    profile: profiles.rottenReplicas,
    caught: [['I8 loud', /scrub is done, and the replicas of .* are rotten/]],
  },
  'write all shards': {
    invariant: 'I7',
    profile: cutsOnceDurable('save', 1),
    caught: [
      ['bytes', unreadable],
      ['heal', /shards are not there/],
    ],
  },
  'wait for m + 1 voters': {
    invariant: 'I7',
    profile: cutsOnceDurable('write', 1, { disks: 2, code: { k: 1, m: 1 } }),
    caught: [['I4 durable', behind]],
  },
  'tell of lost writes': { invariant: 'I8', profile: profiles.fullDisks, caught: [['I8 loud', /./]] },
  'ask whether somebody else leads': {
    invariant: 'I9',
    profile: profiles.takeOvers,
    caught: [
      ['I9 one owner', /a fenced process made/],
      ['I4 durable', behind],
    ],
  },
  'record each leadership on the disks': { invariant: 'I4, I9', profile: profiles.foreignDisks, caught: believesCopy },
  'give each leadership a random id': { invariant: 'I4, I9', profile: profiles.foreignDisks, caught: believesCopy },
  'search for what a crash stranded': {
    invariant: 'I10',
    profile: profiles.deaths,
    caught: [['I10 stranded space', /records are stranded/]],
  },
  // This profile has no crash, because the search at the next start would free the space.
  'release what is freed': {
    invariant: 'I10',
    profile: profiles.busy,
    caught: [['I10 stranded space', /records are stranded/]],
  },
  'release what a dead worker held': {
    invariant: 'I10',
    profile: killedWorkers,
    caught: [['I10 stranded space', /activeInodes is|pinnedBlobs is/]],
  },
  'take a failed sync for final': {
    invariant: 'a failed sync is final',
    profile: profiles.failingSyncs,
    from: 6,
    caught: [['heal', /shards are not there/]],
  },
  'count after a heal': { invariant: 'heal', profile: profiles.deadDisks, caught: [['members', /is failed and out/]] },
  'heal before saying so': {
    invariant: 'heal',
    profile: profiles.degradedWrites,
    caught: [['heal', /shards are not there|rows in table m/]],
  },
};

const all = Object.entries(mutations) as [keyof typeof mutations, Mutation][];
/** The first mutation for each of the invariants that the simulation checks. */
const few = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 14].map((number) =>
  must(
    all.find(([name]) => expected[name].invariant === `I${number}`),
    'each invariant has a mutation',
  ),
);

for (const [name, mutation] of byTier(few, all)) {
  await t.test(`without "${name}"`, async (test) => {
    const { profile, caught, from = 1, control } = expected[name];
    for (let seed = from; seed < from + SEEDS_MAX; seed++) {
      const { error } = await run(profile(seed), mutation);
      if (error === undefined) continue;
      const said = error.message.split('\n')[0] ?? '';
      const right =
        error instanceof Violation && caught.some(([rule, text]) => rule === error.rule && text.test(error.message));
      test.ok(right, `seed ${seed}: ${said}`);
      const { error: none } = await run(profile(seed), control);
      test.equal(none?.message, undefined, `seed ${seed} passes with it`);
      return;
    }
    test.fail(`not found in ${SEEDS_MAX} seeds`);
  });
}
