/** The Access page, which only the operator sees. The fragment names a tab, and possibly one user, group or policy. */
import { Page, Tabs, type PageProps } from '../ui/page.js';
import { href } from '../ui/router.js';
import './access.css';
import { Audit } from './audit.js';
import { GroupPage, Groups } from './groups.js';
import { KeyList } from './keys.js';
import { Policies, PolicyPage } from './policies.js';
import { Providers } from './providers.js';
import { Tester } from './tester.js';
import { UserPage, Users } from './users.js';

const TABS = Object.entries({
  users: 'Users',
  groups: 'Groups',
  keys: 'Keys',
  policies: 'Policies',
  sso: 'Single sign-on',
  tester: 'Policy tester',
  audit: 'Audit trail',
}).map(([id, label]) => ({ id, label, href: href(['access', id]) }));

export function AccessPage({ route }: PageProps) {
  const [wanted, name = ''] = route.segments;
  const tab = TABS.find(({ id }) => id === wanted)?.id ?? 'users';
  const user = route.query.get('user');
  if (name !== '' && tab === 'users') return <UserPage key={name} name={name} />;
  if (name !== '' && tab === 'groups') return <GroupPage key={name} name={name} />;
  if (name !== '' && tab === 'policies') return <PolicyPage key={name} name={name} />;
  return (
    <Page title="Access" description="Who may use S3, and what they did.">
      <Tabs label="Access" tabs={TABS} current={tab} />
      {tab === 'users' && <Users />}
      {tab === 'groups' && <Groups />}
      {tab === 'keys' && <KeyList />}
      {tab === 'policies' && <Policies />}
      {tab === 'sso' && <Providers />}
      {tab === 'tester' && <Tester key={user} user={user} />}
      {tab === 'audit' && <Audit key={user} user={user} />}
    </Page>
  );
}
