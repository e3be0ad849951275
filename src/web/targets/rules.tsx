/** The notification and replication rules of a bucket. */
import { useState } from 'preact/hooks';
import { ruleDetailText, ruleKeysText } from '../../admin/monitoring/api/targets-text.js';
import type { NotificationRule, ReplicationRule } from '../../engine/namespace/api/outbox.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { RuleDialog } from './dialogs.js';

type Rule = NotificationRule | ReplicationRule;

const kindOf = (rule: Rule) => ('events' in rule ? 'notification' : 'replication');

const COLUMNS: readonly Column<Rule>[] = [
  { header: 'Rule', cell: ({ id }) => <span class="break">{id}</span> },
  { header: 'Target', cell: ({ target }) => <a href={href(['targets'])}>{target}</a> },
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
  const remove = async (rule: Rule) => {
    const message = 'The changes that wait for the target are still delivered.';
    if (!(await confirm({ title: `Delete the rule ${rule.id}?`, message, confirmLabel: 'Delete' }))) return;
    await runWithToast(() => control({ verb: `${kindOf(rule)}-set`, bucket, remove: rule.id }), 'The rule is deleted.');
    found.reload();
  };
  const add = targets.length > 0 && (
    <Button icon="plus" onClick={() => setAdding(true)}>
      Send changes
    </Button>
  );
  const empty = (
    <Empty icon="link" title="No changes are sent">
      A rule sends the changes of this bucket to a <a href={href(['targets'])}>target</a>.
    </Empty>
  );
  const button = (rule: Rule) => (
    <Button variant="ghost" icon="trash" label={`Delete ${rule.id}`} onClick={() => void remove(rule)} />
  );
  const close = () => {
    setAdding(false);
    found.reload();
  };
  const title = 'Notifications and replication';
  return (
    <Card title={title} flush actions={add}>
      <Loaded load={found}>
        {({ rules }) => (
          <Table
            label={title}
            columns={COLUMNS}
            rows={rules}
            rowKey={(rule) => kindOf(rule) + rule.id}
            actions={button}
            empty={empty}
          />
        )}
      </Loaded>
      {adding && <RuleDialog bucket={bucket} targets={targets} onClose={close} />}
    </Card>
  );
}
