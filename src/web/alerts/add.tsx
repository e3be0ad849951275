/** The form that adds a receiver of alerts. Only the command can add a program. */
import type { ControlRequest } from '../../admin/operations.js';
import { control } from '../api/client.js';
import { FormDialog } from '../ui/dialog.js';
import { Select, TextField, useForm } from '../ui/field.js';

const KINDS = [
  { value: 'smtp', label: 'Mail through an SMTP server' },
  { value: 'sendmail', label: "Mail through this machine's sendmail" },
  { value: 'webhook', label: 'Webhook' },
] as const;
/** The choices for the least severity that a receiver gets. */
export const LEVELS = [
  { value: 'warning', label: 'Warnings and critical events' },
  { value: 'critical', label: 'Only critical events' },
  { value: 'info', label: 'All events' },
] as const;
const SECURITIES = [
  { value: 'starttls', label: 'STARTTLS' },
  { value: 'tls', label: 'TLS' },
  { value: 'none', label: 'None' },
] as const;
const FORMATS = [
  { value: '', label: 'Choose by the address' },
  { value: 'json', label: 'JSON' },
  { value: 'ntfy', label: 'ntfy' },
  { value: 'slack', label: 'Slack' },
] as const;
const PORTS = { starttls: 587, tls: 465, none: 25 };

type Choice<Options extends readonly { readonly value: string }[]> = Options[number]['value'];

const NEW_RECEIVER = {
  kind: 'smtp' as Choice<typeof KINDS>,
  level: 'warning' as Choice<typeof LEVELS>,
  address: '',
  url: '',
  format: '' as Choice<typeof FORMATS>,
  host: '',
  port: '',
  security: 'starttls' as Choice<typeof SECURITIES>,
  user: '',
  password: '',
  from: '',
  helo: '',
};

function requestOf({ kind, level, security, ...form }: typeof NEW_RECEIVER): ControlRequest<'alert-add'> {
  if (kind === 'webhook') {
    return { verb: 'alert-add', type: kind, target: form.url.trim(), format: form.format || undefined, level };
  }
  const account = {
    user: form.user.trim() || undefined,
    password: form.password || undefined,
    from: form.from.trim() || undefined,
  };
  const helo = form.helo.trim() || undefined;
  const smtp =
    kind === 'smtp'
      ? { host: form.host.trim(), port: Number(form.port || PORTS[security]), security, helo, ...account }
      : undefined;
  return { verb: 'alert-add', type: 'mail', target: form.address.trim(), level, smtp };
}

export function AddReceiverDialog({
  onAdded,
  onClose,
}: {
  readonly onAdded: (id: number) => void;
  readonly onClose: () => void;
}) {
  const { form, field } = useForm(NEW_RECEIVER);
  const add = async () => onAdded((await control(requestOf(form))).id);
  return (
    <FormDialog wide title="Add a receiver" submitLabel="Add and send a test" onSubmit={add} onClose={onClose}>
      <div class="field-grid">
        <Select label="Kind" options={KINDS} {...field('kind')} />
        <Select label="It gets" options={LEVELS} {...field('level')} />
      </div>
      {form.kind === 'webhook' ? (
        <>
          <TextField label="URL" required mono placeholder="https://ntfy.sh/TOPIC" {...field('url')} />
          <Select label="Format" options={FORMATS} {...field('format')} />
        </>
      ) : (
        <TextField label="Mail address" required placeholder="you@example.org" {...field('address')} />
      )}
      {form.kind === 'smtp' && (
        <div class="field-grid">
          <TextField label="Server" required mono placeholder="smtp.example.org" {...field('host')} />
          <Select label="Encryption" options={SECURITIES} {...field('security')} />
          <TextField
            label="Port"
            type="number"
            min={1}
            max={65_535}
            placeholder={String(PORTS[form.security])}
            {...field('port')}
          />
          <TextField label="Sender, if it is not the user" {...field('from')} />
          <TextField label="User" {...field('user')} />
          <TextField label="Password" type="password" autocomplete="new-password" {...field('password')} />
          <TextField label="HELO name, if one is required" mono placeholder="nas.example.org" {...field('helo')} />
        </div>
      )}
    </FormDialog>
  );
}
