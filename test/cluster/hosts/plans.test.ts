/** Which hosts vote in etcd, and which of its releases work together. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { joinObstacle, parseRelease } from '../../../src/cluster/hosts/etcd/releases.js';
import { evensVotes, nextVoter, spareVoter, wantedMembers } from '../../../src/cluster/hosts/etcd/vote-plan.js';
import { checkZones } from '../../../src/cluster/hosts/room.js';

/** Each letter is the zone of a host, and a dash stands for none. */
const hostsIn = (zones: string) =>
  [...zones].map((zone) => ({ id: newUuid(systemRandom), zone: zone === '-' ? undefined : zone }));

/** Lets the hosts join in turn, and returns the zones of the voters. */
function votersAfter(zones: string): string {
  const hosts = hostsIn(zones);
  let voters = hosts.slice(0, 1);
  for (let count = 2; count <= hosts.length; count++) {
    const active = hosts.slice(0, count);
    for (let steps = 0; ; steps++) {
      if (steps > 10) throw new Error('the votes never settle');
      const next = nextVoter(
        voters,
        active.filter((each) => !voters.includes(each)),
      );
      const spare = spareVoter(voters);
      if (voters.length > wantedMembers(active)) voters = voters.filter((each) => each !== spare);
      else if (next && (voters.length < wantedMembers(active) || evensVotes(voters, next))) voters.push(next);
      else break;
    }
  }
  return voters
    .map(({ zone = '-' }) => zone)
    .sort()
    .join('');
}

t.test('no zone has the majority if three exist', async (t) => {
  const expected = {
    '--': '-',
    '----': '---',
    '------': '-----',
    aabc: 'abc',
    aaabc: 'abc',
    aabbcc: 'aabbc',
    aaabbbccc: 'aabbc',
    aaaaab: 'aaaab',
  };
  for (const [zones, voters] of Object.entries(expected)) t.equal(votersAfter(zones), voters, zones);
});

t.test('a machine joins with the same release of etcd, or the next', async (t) => {
  const release = (text: string) => must(parseRelease(`etcd Version: ${text}`), 'it is a version');
  const obstacle = (members: string, own: string) => joinObstacle(members.split(' ').map(release), release(own));
  t.equal(obstacle('3.4.23 3.5.16', '3.4.23'), undefined);
  t.equal(obstacle('3.4.23', '3.5.16'), undefined);
  t.equal(obstacle('3.5.26', '3.6.4'), undefined);
  t.match(obstacle('3.5.16', '3.4.23'), /older release/);
  t.match(obstacle('3.4.23 3.5.30', '3.6.4'), /first run 3\.5$/);
  t.match(obstacle('3.5.30 3.5.16', '3.6.4'), /first run 3\.5\.26/);
  t.match(obstacle('3.6.14 3.6.10', '3.7.1'), /first run 3\.6\.11 or a later 3\.6$/);
  t.equal(obstacle('3.6.11', '3.7.1'), undefined);
  t.equal(obstacle('3.6.4', '3.6.5'), undefined);
});

t.test('the last host of a zone that the code needs does not retire', async (t) => {
  t.throws(() => checkZones({ k: 2, m: 1 }, hostsIn('aab'), 'h3'), /loss of a zone/);
  t.doesNotThrow(() => checkZones({ k: 2, m: 1 }, hostsIn('aab-'), 'h3'));
});
