/** The notification and replication rules of a bucket. */
import { useState } from 'preact/hooks';
import { ruleDetailText, ruleKeysText } from '../../admin/monitoring/api/targets-text.js';
import type { NotificationRule, ReplicationRule } from '../../engine/namespace/api/outbox.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { Badge } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { RuleDialog } from './dialogs.js';

type Rule = NotificationRule | ReplicationRule;

const kindOf = (rule: Rule) => ('events' in rule ? 'notification' : 'replication');

const columnsFor = (usable: readonly string[]): Column<Rule>[] => [
  { header: 'Rule', cell: ({ id }) => <span class="break">{id}</span> },
  {
    header: 'Target',
    cell: ({ target }) => (
      <div class="row">
        <a href={href(['targets'])}>{target}</a>
        {!usable.includes(target) && <Badge tone="danger">No such target, so nothing is sent</Badge>}
      </div>
    ),
  },
  { header: 'Keys', cell: (rule) => <code class="break">{ruleKeysText(rule)}</code> },
  { header: 'What it sends', cell: (rule) => <span class="break">{ruleDetailText(rule)}</span> },
];

export function TargetRules({ bucket }: { readonly bucket: string }) {
  const found = useLoad(async () => {
    const [rules, targets] = await Promise.all([
      control({ verb: 'rules-list', bucket }),
      control({ verb: 'target-list' }),
    ]);
    return {
      rules: rules.items.flatMap(({ notification, replication }): Rule[] => [...notification, ...replication]),
      targets: targets.items.filter(({ buckets }) => buckets.length === 0 || buckets.includes(bucket)),
    };
  }, [bucket]);
  const [adding, setAdding] = useState(false);
  const targets = found.data?.targets ?? [];
  const remove = (rule: Rule) =>
    confirm({
      title: `Delete the rule ${rule.id}?`,
      message: 'The changes that wait for the target are still delivered.',
      confirmLabel: 'Delete',
      run: () => control({ verb: `${kindOf(rule)}-set`, bucket, remove: rule.id }),
      done: 'The rule is deleted.',
    });
  const add = targets.length > 0 && (
    <Button icon="plus" onClick={() => setAdding(true)}>
      Send changes
    </Button>
  );
  const empty = (
    <Empty icon="link" title="No changes are sent">
      A rule sends the changes of this bucket to a <a href={href(['targets'])}>target</a>.
      {targets.length === 0 && ' There is none that this bucket may use.'}
    </Empty>
  );
  const button = (rule: Rule) => (
    <Button variant="ghost" icon="trash" label={`Delete ${rule.id}`} onClick={() => remove(rule)} />
  );
  const title = 'Notifications and replication';
  return (
    <Card title={title} flush actions={add}>
      <Loaded load={found}>
        {({ rules }) => (
          <Table
            label={title}
            columns={columnsFor(targets.map(({ name }) => name))}
            rows={rules}
            rowKey={(rule) => kindOf(rule) + rule.id}
            actions={button}
            empty={empty}
          />
        )}
      </Loaded>
      {adding && <RuleDialog bucket={bucket} targets={targets} onClose={() => setAdding(false)} />}
    </Card>
  );
}
