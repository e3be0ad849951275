/** The page of the disks and the jobs. `#/disks/ID` also shows the details of one disk. */
import { useEffect, useState } from 'preact/hooks';
import type { DiskReport, StatusReport } from '../../admin/monitoring/api/status-report.js';
import { survivalSentence } from '../../admin/monitoring/api/survival-text.js';
import { Button } from '../ui/button.js';
import { plural } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { MessageText } from '../ui/message.js';
import { Card, Page, type PageProps } from '../ui/page.js';
import { HEALTH, usePoolStatus } from '../ui/pool-status.js';
import { href, navigate, useRouteFlag } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import { DetailsDialog } from './details.js';
import { AddDiskDialog, RemoveDialog, ReplaceDialog } from './dialogs.js';
import { DiskTable } from './disk-table.js';
import './disks.css';
import { diskControl, HostChoice, OnChosenHost } from './host.js';
import { Jobs } from './jobs.js';

interface Open {
  readonly kind: 'replace' | 'remove';
  readonly disk: DiskReport;
}

function summaryOf(status: StatusReport): string {
  const { disks } = status;
  const present = disks.filter((disk) => disk.present).length;
  return `${present} of ${plural(disks.length, 'disk')} ${present === 1 ? 'is' : 'are'} working. ${survivalSentence(status)}`;
}

/**
 * Removes a failed disk as soon as heal has rebuilt its shards, as the commands do. The returned function names the
 * disk. If this request is refused or the page is closed, the daemon removes the disk at its next periodic attempt.
 */
function useRemovalAfterHeal(status: StatusReport | undefined): (id: string) => void {
  const [id, setId] = useState<string | undefined>(undefined);
  const heal = status?.jobs.find(({ kind }) => kind === 'heal');
  const rebuilt =
    heal?.state === 'done' ? status?.disks.find((disk) => disk.id === id && disk.state === 'failed')?.id : undefined;
  useEffect(() => {
    if (rebuilt === undefined) return;
    setId(undefined);
    diskControl({ verb: 'disk-remove', disk: rebuilt, force: false }).catch(() => undefined);
  }, [rebuilt]);
  return setId;
}

export function DisksPage(props: PageProps) {
  return (
    <OnChosenHost>
      <Disks {...props} />
    </OnChosenHost>
  );
}

function Disks({ route }: PageProps) {
  const load = usePoolStatus();
  const [open, setOpen] = useState<Open | undefined>(undefined);
  const [isAdding, closeForm] = useRouteFlag('add');
  const close = () => setOpen(undefined);
  const { data: status } = load;
  const removeAfterHeal = useRemovalAfterHeal(status);
  const readOnly = status === undefined || status.state === 'read-only';
  const detailed = status?.disks.find(({ id }) => id === route.segments[0]);
  return (
    <Page
      title="Disks and jobs"
      description={status && summaryOf(status)}
      actions={
        <Button
          variant="primary"
          icon="plus"
          disabled={readOnly}
          onClick={() => navigate(href(['disks'], { add: '' }))}
        >
          Add a disk
        </Button>
      }
    >
      <HostChoice />
      <Loaded load={load}>
        {({ disks, jobs, health, problems }) => (
          <>
            {problems[0] !== undefined && (
              <Notice tone={HEALTH[health].tone}>
                <MessageText text={problems[0].message} />
              </Notice>
            )}
            {readOnly && <Notice>The disks cannot be changed while the pool is read-only.</Notice>}
            <Card flush>
              <DiskTable
                disks={disks}
                open={
                  readOnly
                    ? undefined
                    : (kind, disk) => {
                        setOpen({ kind, disk });
                      }
                }
              />
            </Card>
            <Card title="Jobs" flush>
              <Jobs jobs={jobs} readOnly={readOnly} />
            </Card>
          </>
        )}
      </Loaded>
      {isAdding && <AddDiskDialog onClose={closeForm} />}
      {open?.kind === 'replace' && (
        <ReplaceDialog
          disk={status?.disks.find(({ id }) => id === open.disk.id) ?? open.disk}
          onClose={close}
          onDone={() => {
            removeAfterHeal(open.disk.id);
          }}
        />
      )}
      {open?.kind === 'remove' && (
        <RemoveDialog
          disk={open.disk}
          onClose={close}
          onDone={() => {
            removeAfterHeal(open.disk.id);
          }}
        />
      )}
      {status !== undefined && detailed !== undefined && (
        <DetailsDialog
          disk={detailed}
          status={status}
          onClose={() => {
            navigate(href(['disks']), { replace: true });
          }}
        />
      )}
    </Page>
  );
}
