/** The policy tester. It asks the S3 server's own authoriser, as `ostraka policy test` does. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { ACTIONS, actionResourceKind, type PolicyAction } from '../../frontend/s3/policy/actions.js';
import { fetchAccountNames } from '../api/account-names.js';
import { control } from '../api/client.js';
import { indented } from '../buckets/policy.js';
import { Button } from '../ui/button.js';
import { Checkbox, Select, TextArea, TextField } from '../ui/field.js';
import { errorText, sentence } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Facts } from '../ui/page.js';
import { Empty, Loading } from '../ui/states.js';
import { Links } from './parts.js';
import type { ControlRequest } from '../../admin/operations.js';

type TestRequest = ControlRequest<'policy-test'>;

const ACTION_OPTIONS = ACTIONS.toSorted().map((action) => ({ value: action, label: action }));
const RESOURCES = {
  object: { label: 'Bucket and key', placeholder: 'photos/2031/cat.jpg' },
  bucket: { label: 'Bucket', placeholder: 'photos' },
  role: { label: 'Role', placeholder: 'reader' },
};

function contextOf(text: string): [string, string][] {
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  return lines.map((line) => {
    const [key = '', ...value] = line.split('=');
    return [key.trim(), value.join('=').trim()];
  });
}

async function listCallers() {
  const [users, roles] = await Promise.all([fetchAccountNames('user'), fetchAccountNames('role')]);
  return [
    ...users.map((name) => ({ value: `user/${name}`, label: name })),
    ...roles.map((name) => ({ value: `role/${name}`, label: `The role ${name}` })),
  ];
}

/**
 * `onChange` gets the request when the form is submitted, and undefined as soon as the form no longer shows that
 * request.
 */
function TestForm({
  user,
  onChange,
}: {
  readonly user: string | null;
  readonly onChange: (request: TestRequest | undefined) => void;
}) {
  const callers = useLoad(listCallers, []);
  const [caller, setCaller] = useState(user === null ? '' : `user/${user}`);
  const [action, setAction] = useState<PolicyAction>('s3:GetObject');
  const [resource, setResource] = useState('');
  const [address, setAddress] = useState('');
  const [context, setContext] = useState('');
  const [tls, setTls] = useState(false);
  useLayoutEffect(() => onChange(undefined), [caller, action, resource, address, context, tls]);
  const target = actionResourceKind(action);
  const submit = (event: Event) => {
    event.preventDefault();
    const [kind, name] = caller.split('/');
    const subject = { action, resource: target === 'service' ? undefined : resource };
    const conditions = { sourceIp: address || undefined, tls, context: contextOf(context) };
    onChange({
      verb: 'policy-test',
      ...(kind === 'role' ? { role: name } : { user: name }),
      ...subject,
      ...conditions,
    });
  };
  const options = [{ value: '', label: 'Anonymous' }, ...(callers.data ?? [])];
  const error = callers.error === undefined ? undefined : errorText(callers.error);
  return (
    <form class="stack" onSubmit={submit}>
      <Select label="Caller" options={options} error={error} value={caller} onChange={setCaller} />
      <Select label="Action" options={ACTION_OPTIONS} value={action} onChange={setAction} />
      {target !== 'service' && (
        <TextField {...RESOURCES[target]} mono required value={resource} onChange={setResource} />
      )}
      <details class="conditions">
        <summary>Conditions</summary>
        <div class="stack">
          <TextField label="Source address" mono value={address} onChange={setAddress} />
          <TextArea
            label="Condition keys"
            hint="Write one KEY=VALUE on each line."
            mono
            rows={3}
            value={context}
            onChange={setContext}
          />
          <Checkbox label="The request uses HTTPS" value={tls} onChange={setTls} />
        </div>
      </details>
      <div class="row">
        <Button type="submit" variant="primary">
          Test
        </Button>
      </div>
    </form>
  );
}

function Decision({ request }: { readonly request: TestRequest }) {
  const { data, error } = useLoad(() => control(request), [request]);
  if (data === undefined) return error === undefined ? <Loading /> : <Notice tone="warning">{errorText(error)}</Notice>;
  const { allowed, policy, statement } = data;
  return (
    <>
      <Notice tone={allowed ? 'good' : 'danger'}>
        <strong>{allowed ? 'Allowed.' : 'Denied.'}</strong> {sentence(data.reason)}
      </Notice>
      <Facts
        items={[
          ['Resource', <code>{data.resource}</code>],
          ['Decided by', data.decided_by],
          ['Policy', policy === null ? null : <Links kind="policy" names={[policy]} />],
          ['Statement', statement && `${statement.number}${statement.sid === null ? '' : ` (${statement.sid})`}`],
        ]}
      />
      {statement !== null && <pre>{indented(statement.text)}</pre>}
      {data.notes.map((note) => (
        <p key={note} class="muted">
          {sentence(note)}
        </p>
      ))}
    </>
  );
}

export function Tester({ user }: { readonly user: string | null }) {
  const [request, setRequest] = useState<TestRequest | undefined>(undefined);
  return (
    <div class="columns">
      <Card title="Request" description="The test changes nothing.">
        <TestForm user={user} onChange={setRequest} />
      </Card>
      <Card title="Decision">
        <div class="stack" aria-live="polite">
          {request === undefined ? (
            <Empty icon="shield" title="No decision yet">
              Describe a request to see whether it is allowed, and which statement decides.
            </Empty>
          ) : (
            <Decision request={request} />
          )}
        </div>
      </Card>
    </div>
  );
}
