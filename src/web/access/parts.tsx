/** The parts that the views of users, groups and policies share. */
import { Fragment, type ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { fetchAccountNames } from '../api/account-names.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField } from '../ui/field.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { href, navigate } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import type { MissingReport } from '../../admin/accounts/reports.js';
import type { ControlRequest } from '../../admin/operations.js';

type Kind = 'user' | 'group' | 'policy';

const PLURALS = { user: 'users', group: 'groups', policy: 'policies' } as const;
/** A longer list of choices gets a filter, which finds those that are not shown. */
const CHOICES_MAX = 50;

const BUILT_IN: ReadonlyMap<string, string> = new Map([
  ['admin', 'Everything, in every bucket.'],
  ['read-write', 'Read and write in every bucket.'],
  ['read-only', 'List and read in every bucket.'],
  ['write-only', 'Upload to every bucket.'],
  ['own-buckets', 'Create buckets, and use those.'],
]);

/** Returns the description of a built-in policy, or undefined for any other. */
export const builtInSummary = (policy: string): string | undefined => BUILT_IN.get(policy);
export const accountLink = (kind: Kind, ...name: readonly string[]): string => href(['access', PLURALS[kind], ...name]);

/** Shows names as links to the pages of their users, groups or policies. */
export function Links({ kind, names }: { readonly kind: Kind; readonly names: readonly string[] }) {
  if (names.length === 0) return <span class="muted">None</span>;
  return (
    <span class="break">
      {names.map((name, index) => (
        <Fragment key={name}>
          {index > 0 && ', '}
          <a href={accountLink(kind, name)}>{name}</a>
        </Fragment>
      ))}
    </span>
  );
}

/** Warns of the groups and policies that an account refers to although they do not exist. */
export function MissingReferences({ report }: { readonly report: MissingReport }) {
  const names = [...report.missing_groups, ...report.missing_policies];
  if (names.length === 0) return null;
  return (
    <Notice tone="danger">
      All requests are refused, because these groups or policies do not exist: {names.join(', ')}.
    </Notice>
  );
}

interface ChooserProps {
  readonly kind: Kind;
  readonly label: string;
  readonly except?: readonly string[];
  readonly value: readonly string[];
  readonly onChange: (names: string[]) => void;
}

/** A list of checkboxes with which the operator chooses users, groups or policies. */
export function Chooser({ kind, label, except = [], value, onChange }: ChooserProps) {
  const names = useLoad(() => fetchAccountNames(kind), [kind]);
  const [filter, setFilter] = useState('');
  const choices = (all: readonly string[]) => {
    const found = all.filter((name) => !except.includes(name) && (value.includes(name) || name.includes(filter)));
    if (found.length === 0) return <p class="muted small">There are no {PLURALS[kind]} to choose from.</p>;
    return found
      .filter((name, index) => index < CHOICES_MAX || value.includes(name))
      .map((name) => (
        <Checkbox
          key={name}
          label={name}
          hint={kind === 'policy' ? builtInSummary(name) : undefined}
          value={value.includes(name)}
          onChange={(on) => onChange(on ? [...value, name] : value.filter((each) => each !== name))}
        />
      ));
  };
  return (
    <fieldset class="chooser">
      <legend>{label}</legend>
      {(names.data?.length ?? 0) > CHOICES_MAX && (
        <TextField type="search" label="Filter by name" value={filter} onChange={setFilter} />
      )}
      <Loaded load={names}>{choices}</Loaded>
    </fieldset>
  );
}

interface RelationProps {
  readonly title: string;
  readonly kind: Kind;
  readonly names: readonly string[];
  readonly empty: string;
  readonly add: (names: string[]) => ControlRequest;
  readonly remove: (name: string) => ControlRequest;
}

/** The users, groups or policies that belong to something, with buttons that add and remove them. */
export function Relation({ title, kind, names, empty, add, remove }: RelationProps) {
  const [chosen, setChosen] = useState<string[] | undefined>(undefined);
  const [addVerb, removeVerb] = kind === 'policy' ? ['Attach', 'Detach'] : ['Add', 'Remove'];
  const removeOne = (name: string) =>
    confirm({
      title: `${removeVerb} the ${kind} ${name}?`,
      message: 'The permissions of the users concerned change at once.',
      confirmLabel: removeVerb,
      run: () => control(remove(name)),
    });
  const addChosen = () => control(add(chosen ?? []));
  const button = (
    <Button small icon="plus" label={`${addVerb} ${PLURALS[kind]}`} onClick={() => setChosen([])}>
      {addVerb}
    </Button>
  );
  return (
    <Card title={title} actions={button}>
      {names.length === 0 ? (
        <p class="muted">{empty}</p>
      ) : (
        <ul class="relation">
          {names.map((name) => (
            <li key={name}>
              <a class="grow break" href={accountLink(kind, name)}>
                {name}
              </a>
              <Button
                variant="ghost"
                small
                icon="close"
                label={`${removeVerb} ${name}`}
                onClick={() => removeOne(name)}
              />
            </li>
          ))}
        </ul>
      )}
      {chosen !== undefined && (
        <FormDialog
          title={`${addVerb} ${PLURALS[kind]}`}
          submitLabel={addVerb}
          disabled={chosen.length === 0}
          onSubmit={addChosen}
          onClose={() => setChosen(undefined)}
        >
          <Chooser kind={kind} label={title} except={names} value={chosen} onChange={setChosen} />
        </FormDialog>
      )}
    </Card>
  );
}

export function DeleteButton({
  kind,
  name,
  children,
}: {
  readonly kind: Kind;
  readonly name: string;
  readonly children: ComponentChildren;
}) {
  const remove = () =>
    confirm({
      title: `Delete the ${kind} ${name}?`,
      message: children,
      confirmLabel: 'Delete',
      typed: name,
      run: () => control({ verb: `${kind}-delete`, name }).then(() => navigate(accountLink(kind), { replace: true })),
      done: `The ${kind} ${name} is deleted.`,
    });
  return (
    <Button icon="trash" onClick={remove}>
      Delete the {kind}
    </Button>
  );
}
