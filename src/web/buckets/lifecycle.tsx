/** The lifecycle rules of a bucket, with a form for the common ones. */
import { useState } from 'preact/hooks';
import type { Rule } from '../../frontend/s3/lifecycle/configuration.js';
import { control, fieldError } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField, useForm } from '../ui/field.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Menu } from '../ui/menu.js';
import { Card } from '../ui/page.js';
import { Empty } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast, toast } from '../ui/toast.js';
import { Permitted } from './permitted.js';
import { describeRuleActions, fitsForm, ruleToForm, formToRule, describeRuleScope } from './rules.js';
import type { BucketProps } from './source.js';

const NEW_RULE: Rule = { ID: '', Status: 'Enabled' };

const COLUMNS: readonly Column<Rule>[] = [
  { header: 'Rule', cell: ({ ID }) => <span class="break">{ID}</span> },
  { header: 'Applies to', cell: (rule) => <span class="break">{describeRuleScope(rule)}</span> },
  {
    header: 'What it does',
    cell: (rule) => describeRuleActions(rule).map((action) => <div key={action}>{action}</div>),
  },
  { header: 'State', cell: ({ Status }) => <Badge tone={Status === 'Enabled' ? 'good' : 'neutral'}>{Status}</Badge> },
];

const summaryOf = (rule: Rule): string => `${describeRuleScope(rule)}: ${describeRuleActions(rule).join('. ')}.`;

/** Changes a rule as it is now, because somebody may have changed it since the page has loaded it. */
async function changeRule({ source, name }: BucketProps, id: string, change: (present: Rule) => Rule): Promise<void> {
  const present = (await source.rules(name)).find(({ ID }) => ID === id);
  if (present === undefined) throw new Error('Somebody has deleted this rule meanwhile.');
  await source.saveRule(name, change(present));
}

async function addRule({ source, name }: BucketProps, rule: Rule): Promise<void> {
  const rules = await source.rules(name);
  if (rules.some(({ ID }) => ID === rule.ID)) throw fieldError('id', 'Another rule has this name.');
  await source.saveRule(name, rule);
}

interface RuleDialogProps extends BucketProps {
  readonly rule: Rule;
  readonly others: readonly Rule[];
  readonly onClose: () => void;
}

function RuleDialog({ rule, others, onClose, ...bucket }: RuleDialogProps) {
  const { form, field, changes } = useForm(ruleToForm(rule));
  const isNew = rule === NEW_RULE;
  const taken = isNew && others.some(({ ID }) => ID === form.id);
  const wanted = formToRule(form, rule.Status);
  const deletes = form.expireDays + form.noncurrentDays + form.keptVersions !== '';
  const withChanges = (present: Rule): Rule => {
    if (!fitsForm(present)) throw new Error('Somebody has given this rule a setting that the form lacks.');
    return formToRule({ ...ruleToForm(present), ...changes }, present.Status);
  };
  const save = async () => {
    if (changes.prefix?.startsWith('/') === true) throw fieldError('prefix', 'Leave out the leading slash.');
    await (isNew ? addRule(bucket, wanted) : changeRule(bucket, rule.ID, withChanges));
    toast('The rule is saved.');
  };
  return (
    <FormDialog
      title={isNew ? 'Add a lifecycle rule' : 'Edit the rule'}
      submitLabel="Save the rule"
      wide
      danger={deletes}
      disabled={taken || describeRuleActions(wanted).length === 0}
      onSubmit={save}
      onClose={onClose}
    >
      <div class="field-grid">
        <TextField
          label="Name"
          required
          disabled={!isNew}
          error={taken ? 'Another rule has this name.' : undefined}
          {...field('id')}
        />
        <TextField
          label="Prefix"
          mono
          hint="It has no leading slash, as in logs/. An empty one selects all objects."
          {...field('prefix')}
        />
      </div>
      <p class="muted">Fill in at least one of these actions.</p>
      <div class="field-grid">
        <TextField label="Delete objects after (days)" type="number" min={1} {...field('expireDays')} />
        <TextField label="Abort unfinished uploads after (days)" type="number" min={1} {...field('abortDays')} />
        <TextField label="Delete old versions after (days)" type="number" min={1} {...field('noncurrentDays')} />
        <TextField label="Number of old versions to keep" type="number" min={1} {...field('keptVersions')} />
        <TextField
          label="Move objects after (days)"
          type="number"
          min={0}
          required={form.moveClass !== ''}
          {...field('moveDays')}
        />
        <TextField label="Storage class to move them to" required={form.moveDays !== ''} {...field('moveClass')} />
      </div>
      {form.expireDays === '' && (
        <Checkbox label="Remove delete markers without versions" {...field('removeMarkers')} />
      )}
      {deletes && (
        <Notice tone="warning">{summaryOf(wanted)} This also applies to the objects that are in the bucket now.</Notice>
      )}
    </FormDialog>
  );
}

export function Lifecycle({ source, name }: BucketProps) {
  const rules = useLoad(() => source.rules(name), [name]);
  const held = useLoad(async () => source.areRulesHeld?.(name), [name]);
  const [edited, setEdited] = useState<Rule | undefined>(undefined);
  const setStatus = ({ ID }: Rule, Status: Rule['Status']) =>
    changeRule({ source, name }, ID, (present) => ({ ...present, Status }));
  const disable = (rule: Rule) => void runWithToast(() => setStatus(rule, 'Disabled'), 'The rule is disabled.');
  const enable = (rule: Rule) =>
    confirm({
      title: `Enable ${rule.ID}?`,
      message: summaryOf(rule),
      confirmLabel: 'Enable',
      run: () => setStatus(rule, 'Enabled'),
      done: 'The rule is enabled.',
    });
  const remove = ({ ID }: Rule) =>
    confirm({
      title: `Delete the rule ${ID}?`,
      message: 'The objects stay as they are.',
      confirmLabel: 'Delete',
      run: () => source.removeRule(name, ID),
      done: 'The rule is deleted.',
    });
  const release = () =>
    confirm({
      title: 'Let the restored rules act?',
      message: rules.data
        ?.filter(({ Status }) => Status === 'Enabled')
        .map(summaryOf)
        .join(' '),
      confirmLabel: 'Confirm',
      run: () => control({ verb: 'lifecycle-confirm', bucket: name }),
      done: 'The rules are confirmed.',
    });
  const menu = (rule: Rule) => (
    <Menu
      label={`Actions for ${rule.ID}`}
      items={[
        fitsForm(rule) && { label: 'Edit', icon: 'edit', onSelect: () => setEdited(rule) },
        rule.Status === 'Enabled'
          ? { label: 'Disable', icon: 'pause', onSelect: () => disable(rule) }
          : { label: 'Enable', icon: 'play', onSelect: () => enable(rule) },
        { label: 'Delete', icon: 'trash', danger: true, onSelect: () => remove(rule) },
      ]}
    />
  );
  const add = (
    <Button icon="plus" onClick={() => setEdited(NEW_RULE)}>
      Add a rule
    </Button>
  );
  const empty = (
    <Empty icon="clock" title="No rules">
      A rule deletes objects or old versions after some days, or moves them to another storage class.
    </Empty>
  );
  return (
    <Card title="Lifecycle rules" flush actions={rules.data !== undefined && add}>
      {held.data === true && (
        <Notice tone="warning">
          <p>These rules were restored, and do nothing until you confirm them.</p>
          <Button small onClick={release}>
            Confirm the rules
          </Button>
        </Notice>
      )}
      <Permitted load={rules} action="s3:GetLifecycleConfiguration">
        {(all) => (
          <Table
            label="Lifecycle rules"
            columns={COLUMNS}
            rows={all}
            rowKey={({ ID }) => ID}
            actions={menu}
            empty={empty}
          />
        )}
      </Permitted>
      {edited !== undefined && (
        <RuleDialog
          source={source}
          name={name}
          rule={edited}
          others={rules.data ?? []}
          onClose={() => setEdited(undefined)}
        />
      )}
    </Card>
  );
}
