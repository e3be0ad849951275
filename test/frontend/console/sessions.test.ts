/** Tests the lifetimes and the limits of the console's links and sessions, and which clients count as local. */
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { LINK_SECONDS, SESSION_SECONDS } from '../../../src/frontend/console/api/limits.js';
import { isFromThisMachine } from '../../../src/frontend/console/origins.js';
import { Sessions, LINKS_MAX, OWNER_SESSIONS_MAX } from '../../../src/frontend/console/sessions.js';

function rig() {
  const time = { seconds: 1000, nanoseconds: 0 };
  const accounts = {
    accessKey: (id: string) => ({ id, secret: 'secret', user: id }),
    user: (name: string) => ({ name }),
  };
  const sessions = new Sessions(accounts as never, { now: () => time }, seededRandom(1));
  const link = () => ({ link: sessions.createLink({ uid: 0 }).secret });
  return {
    time,
    accounts,
    sessions,
    link,
    byKey: (id: string) => sessions.signIn({ access_key: id, secret_key: 'secret' })?.cookie ?? '',
  };
}

t.test('links and sessions expire', async (t) => {
  const { time, sessions, link } = rig();
  const early = link();
  const late = link();
  time.seconds += LINK_SECONDS - 1;
  const cookie = sessions.signIn(early)?.cookie ?? '';
  time.seconds++;
  t.equal(sessions.signIn(late), undefined);
  time.seconds += SESSION_SECONDS - 2;
  t.equal(sessions.find(cookie)?.role, 'operator');
  time.seconds++;
  t.equal(sessions.find(cookie), undefined);
});

t.test("a user's sessions displace only each other", async (t) => {
  const { sessions, link, byKey } = rig();
  const others = [sessions.signIn(link())?.cookie ?? '', byKey('bob')];
  const own = Array.from({ length: OWNER_SESSIONS_MAX + 1 }, () => byKey('alice'));
  t.same(
    [...others, ...own].filter((cookie) => sessions.find(cookie) === undefined),
    own.slice(0, 1),
  );
  const links = Array.from({ length: LINKS_MAX + 1 }, link);
  t.equal(links.filter((each) => sessions.signIn(each) !== undefined).length, LINKS_MAX);
});

t.test('only a loopback address is local', async (t) => {
  const isLocal = (address: string) => isFromThisMachine({ client: { address }, headers: new Map() } as never);
  t.same(['127.0.0.1', '127.0.1.1', '::1', '10.127.0.1', '192.0.2.1', '::12', 'fd00::1'].filter(isLocal), [
    '127.0.0.1',
    '127.0.1.1',
    '::1',
  ]);
});

t.test('an idle session does not outlast the secret of its key', async (t) => {
  const { accounts, sessions, byKey } = rig();
  const cookie = byKey('ann');
  t.ok(sessions.find(cookie));
  accounts.accessKey = (id) => ({ id, secret: 'fresh', user: id });
  t.equal(sessions.find(cookie), undefined);
});
