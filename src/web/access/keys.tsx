/** Access keys: their table, and the dialogs that create and rotate one. */
import { useState } from 'preact/hooks';
import { DAY_SECONDS } from '../../base/limits.js';
import { fetchAccountNames } from '../api/account-names.js';
import { control } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import { Button } from '../ui/button.js';
import { browserNowMs } from '../ui/clock.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextField } from '../ui/field.js';
import { formatLocalTime, plural } from '../ui/format.js';
import { Badge } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Menu } from '../ui/menu.js';
import { Card } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { BucketKeyButton } from '../buckets/bucket-key.js';
import { Links } from './parts.js';
import { SecretDialog } from '../ui/secret-dialog.js';
import type { KeyReport, NewKeyReport } from '../../admin/accounts/reports.js';
import { allPages } from '../../admin/paging.js';

const STATES = {
  active: 'Active',
  disabled: 'Disabled',
  expired: 'Expired',
  'user-disabled': 'User disabled',
  'secret-lost': 'Secret lost',
};
const LIFETIMES = [
  { value: '', label: 'Never' },
  ...[7, 30, 90, 365].map((days) => ({ value: String(days), label: `In ${days} days` })),
];
/** The audit log records each listing of all keys. */
const ALL_KEYS_EVERY_MS = 60_000;
const GRACE_PERIODS = [
  { value: '0', label: 'At once' },
  { value: '3600', label: 'In an hour' },
  { value: String(DAY_SECONDS), label: 'In a day' },
  { value: String(7 * DAY_SECONDS), label: 'In a week' },
];

const COLUMNS: readonly Column<KeyReport>[] = [
  {
    header: 'Access key',
    cell: (key) => (
      <>
        <code>{key.access_key}</code> {key.restricted === true && <Badge tone="info">Restricted</Badge>}
      </>
    ),
  },
  { header: 'User', cell: ({ user }) => <Links kind="user" names={[user]} /> },
  {
    header: 'State',
    cell: ({ state }) => <Badge tone={state === 'active' ? 'good' : 'neutral'}>{STATES[state]}</Badge>,
  },
  { header: 'Created', wideOnly: true, cell: (key) => formatLocalTime(key.created_at) },
  { header: 'Expires', cell: (key) => (key.expires_at === null ? 'Never' : formatLocalTime(key.expires_at)) },
];

interface KeyDialogProps {
  /** The key to rotate. Without it, the dialog creates a key. */
  readonly old: KeyReport | undefined;
  readonly user: string | undefined;
  readonly onCreated: (key: NewKeyReport) => void;
  readonly onClose: () => void;
}

/** Returns the days for which a key was made, or an empty text if it never expires. */
function lifetimeOf({ created_at: created, expires_at: expires }: KeyReport): string {
  return expires === null ? '' : String(Math.max(1, Math.round((expires - created) / DAY_SECONDS)));
}

function KeyDialog({ old, user: given, onCreated, onClose }: KeyDialogProps) {
  const asksForUser = given === undefined && old === undefined;
  const users = useLoad(async () => (asksForUser ? fetchAccountNames('user') : []), []);
  const [user, setUser] = useState(given ?? '');
  const usual = old === undefined ? '' : lifetimeOf(old);
  const isListed = LIFETIMES.some(({ value }) => value === usual);
  const lifetimes = isListed
    ? LIFETIMES
    : [...LIFETIMES, { value: usual, label: `In ${plural(Number(usual), 'day')}` }];
  const [days, setDays] = useState(usual);
  const [grace, setGrace] = useState(String(DAY_SECONDS));
  const [own, setOwn] = useState<{ accessKey: string; secretKey: string } | undefined>(undefined);
  const create = async () => {
    const expires = days === '' ? undefined : Math.floor(browserNowMs() / 1000) + Number(days) * DAY_SECONDS;
    if (old === undefined) onCreated(await control({ verb: 'key-create', user, expires, ...own }));
    else onCreated(await control({ verb: 'key-rotate', id: old.access_key, graceSeconds: Number(grace), expires }));
  };
  const userField = (names: readonly string[]) => {
    const options = [{ value: '', label: 'Choose a user' }, ...names.map((name) => ({ value: name, label: name }))];
    const hint = names.length === 0 ? 'Create a user first.' : 'The key has the permissions of its user.';
    return <Select label="User" required hint={hint} options={options} value={user} onChange={setUser} />;
  };
  return (
    <FormDialog
      title={old ? 'Rotate the key' : 'Create a key'}
      submitLabel={old ? 'Rotate' : 'Create'}
      onSubmit={create}
      onClose={onClose}
    >
      {asksForUser && <Loaded load={users}>{userField}</Loaded>}
      {old !== undefined && (
        <>
          <p>
            The user {old.user} gets a new key in place of <code>{old.access_key}</code>.
          </p>
          <Select label="The old key stops working" options={GRACE_PERIODS} value={grace} onChange={setGrace} />
        </>
      )}
      <Select label="The new key expires" options={lifetimes} value={days} onChange={setDays} />
      {old === undefined && (
        <Checkbox
          label="Enter a key from another server"
          value={own !== undefined}
          onChange={(on) => setOwn(on ? { accessKey: '', secretKey: '' } : undefined)}
        />
      )}
      {own !== undefined && (
        <>
          <TextField
            label="Access key"
            required
            value={own.accessKey}
            onChange={(accessKey) => setOwn({ ...own, accessKey })}
          />
          <TextField
            label="Secret key"
            type="password"
            required
            value={own.secretKey}
            onChange={(secretKey) => setOwn({ ...own, secretKey })}
          />
        </>
      )}
    </FormDialog>
  );
}

/** Shows the keys of `user`, or else all keys. */
export function KeyList({ user }: { readonly user?: string }) {
  const listKeys = async () => {
    if (user === undefined) return allPages({ request: control }, 'key-list');
    return (await control({ verb: 'user-show', name: user })).keys;
  };
  const keys = useLoad(listKeys, [user], user === undefined ? ALL_KEYS_EVERY_MS : undefined);
  const [dialog, setDialog] = useState<{ old?: KeyReport } | undefined>(undefined);
  const [created, setCreated] = useState<NewKeyReport | undefined>(undefined);
  const change = ({ access_key: id }: KeyReport, verb: 'Enable' | 'Disable' | 'Delete') => {
    const message = `Programs and shared links that use it stop working${verb === 'Delete' ? '. This cannot be undone' : ' until it is enabled'}.`;
    const run = () =>
      control(verb === 'Delete' ? { verb: 'key-delete', id } : { verb: 'key-set', id, disabled: verb === 'Disable' });
    const done = `The key is ${verb.toLowerCase()}d.`;
    if (verb === 'Enable') void runWithToast(run, done);
    else confirm({ title: `${verb} the key ${id}?`, message, confirmLabel: verb, run, done });
  };
  const menu = (key: KeyReport) => (
    <Menu
      label={`Actions for ${key.access_key}`}
      items={[
        { label: 'Rotate', icon: 'swap', onSelect: () => setDialog({ old: key }) },
        key.state === 'disabled'
          ? { label: 'Enable', icon: 'play', onSelect: () => change(key, 'Enable') }
          : { label: 'Disable', icon: 'pause', onSelect: () => change(key, 'Disable') },
        { label: 'Delete', icon: 'trash', danger: true, onSelect: () => change(key, 'Delete') },
      ]}
    />
  );
  const button = (
    <>
      {user === undefined && <BucketKeyButton />}
      <Button variant={user === undefined ? 'primary' : 'secondary'} icon="plus" onClick={() => setDialog({})}>
        Create a key
      </Button>
    </>
  );
  const empty = (
    <Empty icon="key" title="No keys">
      A user needs a key to use the S3 API, and to sign in to this console.
    </Empty>
  );
  const columns = COLUMNS.filter(({ header }) => user === undefined || header !== 'User');
  return (
    <Card title="Access keys" flush actions={button}>
      <Loaded load={keys}>
        {(rows) => (
          <Listing
            label="Access keys"
            columns={columns}
            rows={rows}
            rowKey={(key) => `${key.access_key} ${key.user}`}
            actions={menu}
            empty={empty}
          />
        )}
      </Loaded>
      {dialog !== undefined && (
        <KeyDialog old={dialog.old} user={user} onCreated={setCreated} onClose={() => setDialog(undefined)} />
      )}
      {created !== undefined && dialog === undefined && (
        <SecretDialog created={created} onClose={() => setCreated(undefined)} />
      )}
    </Card>
  );
}
