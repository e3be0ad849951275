/** Which release of etcd may start on a member's data. `long/hosts/etcd-releases` runs the real ones. */
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { KeyValueStore } from '../../../src/cluster/api/key-value.js';
import { needsVote } from '../../../src/cluster/hosts/etcd/member.js';
import { parseRelease } from '../../../src/cluster/hosts/etcd/releases.js';
import {
  checkUpgrade,
  lagWarnings,
  noteRelease,
  prepareUpgrade,
  stepBackWarnings,
} from '../../../src/cluster/hosts/etcd/upgrade.js';
import type { HostConnection } from '../../../src/cluster/hosts/machine/connection.js';
import { etcdFolder, type Host, serviceUrl } from '../../../src/cluster/hosts/machine/host.js';
import { ETCD_SNAPSHOT_ENTRIES } from '../../../src/cluster/hosts/machine/limits.js';

const release = (text: string) => must(parseRelease(text), 'it is a version');
const snapshotFolder = (host: Host) => join(etcdFolder(host), 'member', 'snap');
const notePath = (host: Host) => join(etcdFolder(host), '..', 'release');

async function hostOn(t: Test, version: string) {
  const host = { cluster: 'big', id: 'one', folders: { state: t.testdir() } } as unknown as Host;
  await mkdir(snapshotFolder(host), { recursive: true });
  await noteRelease(host, release(version), false);
  return host;
}

function takeSnapshot(host: Host, index: number, version: string) {
  const node = { Path: '/0/version', CreatedIndex: 7, Value: version, Children: null };
  return writeFile(join(snapshotFolder(host), `2-${index}.snap`), JSON.stringify(node));
}

/** A member without a version does not answer. */
function membersOn(...versions: (string | null)[]) {
  const kv = {
    entries: 0,
    endpoints: async () => versions.map((version) => ({ version })),
    transact: async () => void kv.entries++,
  };
  return kv as unknown as KeyValueStore & { entries: number };
}

t.test('an old release that is started by mistake does not lock out the right one', async (t) => {
  const host = await hostOn(t, '3.7.1');
  await t.rejects(checkUpgrade(host, release('3.5.30')), /install 3\.7 again/);
  await t.resolves(checkUpgrade(host, release('3.6.4')));
  await noteRelease(host, release('3.6.4'), true);
  await t.resolves(checkUpgrade(host, release('3.7.1')));
});

t.test('one step back is refused when all members are known to have been upgraded', async (t) => {
  const host = await hostOn(t, '3.6.14');
  const stepBack = (...members: (string | null)[]) => checkUpgrade(host, release('3.5.30'), membersOn(...members));
  await takeSnapshot(host, 1, '3.5.0');
  await t.resolves(stepBack('3.6.14', '3.6.14', '3.5.30'));
  await t.resolves(stepBack(null, '3.6.14', '3.6.14'));
  await t.rejects(stepBack('3.6.14', '3.6.14', '3.6.14'), /install 3\.6 again/);
  await takeSnapshot(host, 2, '3.6.0');
  await t.rejects(stepBack(null, null, null), /install 3\.6 again/);
});

t.test('a step back that only etcd can judge gets a warning', async (t) => {
  const host = await hostOn(t, '3.7.1');
  t.match(await stepBackWarnings(host, release('3.6.14')), [/has run 3\.7\.1.*with 3\.6\.14, install 3\.7 again/]);
  t.same(await stepBackWarnings(host, release('3.7.0')), []);
});

t.test('a member that the others have left behind is told its next release', async (t) => {
  const host = await hostOn(t, '3.4.23');
  t.match(await lagWarnings(host, [release('3.6.14'), release('3.5.30')]), [/members on 3\.6: install 3\.5 next/]);
  t.same(await lagWarnings(host, [release('3.5.30')]), []);
  t.same(await lagWarnings(host, []), []);
});

t.test('the snapshots or the other members stand in for a lost note', async (t) => {
  const host = await hostOn(t, '3.7.1');
  const others = membersOn(null, '3.7.1', '3.7.1');
  await writeFile(notePath(host), '\0\0\0');
  await t.rejects(checkUpgrade(host, release('3.7.1')), /release is missing or damaged/);
  await t.resolves(checkUpgrade(host, release('3.7.1'), others));

  await rm(notePath(host));
  await takeSnapshot(host, 1, '3.5.0');
  await t.rejects(checkUpgrade(host, release('3.7.1'), others), /cannot read this member's log yet/);
  await takeSnapshot(host, 2, '3.7.0');
  await t.resolves(checkUpgrade(host, release('3.7.1')));
  await t.rejects(checkUpgrade(host, release('3.4.23')), /install 3\.7 again/);
});

t.test('a host gets no more than one release ahead of the members', async (t) => {
  const host = await hostOn(t, '3.5.30');
  await t.rejects(checkUpgrade(host, release('3.7.1')), /first run 3\.6$/);
  await t.rejects(checkUpgrade(host, release('3.6.14'), membersOn(null, '3.5.30', '3.4.23')), /first run 3\.5$/);
  await t.resolves(checkUpgrade(host, release('3.6.14'), membersOn(null, null, null)));
  await t.resolves(checkUpgrade(host, release('3.5.30'), membersOn(null, '3.6.14', '3.6.14')));
});

t.test('a host that is ahead matters only if etcd needs its vote', async (t) => {
  const hosts = [1, 2, 3, 4].map((id) => ({ id: `${id}`, host: `127.0.0.${id}`, port: 9000, state: 'active' }));
  const members = hosts.map((host) => ({ id: host.id, peerUrls: [serviceUrl(host, 'etcdPeers')], isLearner: false }));
  const isNeeded = (host: object, known: readonly object[]) => {
    const etcd = { knownMembers: async () => known };
    return needsVote({ host, etcd, hosts: async () => ({ list: { hosts } }) } as unknown as HostConnection);
  };
  const [first = {}, , , spare = {}] = hosts;
  t.notOk(await isNeeded(spare, members.slice(0, 3)), 'three others vote');
  t.ok(await isNeeded(first, members.slice(0, 3)), 'it is one of three voters');
  t.ok(await isNeeded(spare, [...members.slice(0, 2), { ...members[2], isLearner: true }]), 'a learner has no vote');
});

t.test('3.7 waits for two snapshots that were taken when all members ran 3.6', async (t) => {
  const host = await hostOn(t, '3.6.14');
  const entriesWith = async (third: string | null) => {
    const kv = membersOn('3.6.14', '3.6.14', third);
    await prepareUpgrade(host, kv);
    return kv.entries;
  };
  await t.rejects(checkUpgrade(host, release('3.7.1')), /cannot read this member's log yet/);
  await takeSnapshot(host, 1, '3.5.0');
  await t.rejects(checkUpgrade(host, release('3.7.1')), /cannot read this member's log yet/);
  t.equal(await entriesWith('3.5.30'), 0);
  t.equal(await entriesWith(null), 0);
  t.equal(await entriesWith('3.6.14'), ETCD_SNAPSHOT_ENTRIES + 1);

  await takeSnapshot(host, 2, '3.6.0');
  await t.rejects(checkUpgrade(host, release('3.7.1')), /while all members answer/, 'it may be missing from the log');
  t.equal(await entriesWith('3.6.14'), ETCD_SNAPSHOT_ENTRIES + 1);

  await takeSnapshot(host, 3, '3.6.0');
  await t.resolves(checkUpgrade(host, release('3.7.1')));
  t.equal(await entriesWith('3.6.14'), 0);
});
