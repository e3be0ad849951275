/** The pool's events: the newest few on the overview, and the whole history on a page of its own. */
import { useRef, useState } from 'preact/hooks';
import { missingText, placeText } from '../../admin/monitoring/api/cluster-text.js';
import type { EventReport } from '../../admin/monitoring/api/event-report.js';
import type { ClusterEvents, Missing, NodeAndPartition } from '../../admin/monitoring/api/whole-cluster.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { formatAgo, formatLocalTime } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { Notice, toneIcon, type Tone } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { MessageText } from '../ui/message.js';
import { Card, Page, Tabs } from '../ui/page.js';
import { useIsCluster } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';

const EVERY_MS = 3000;
const RECENT_EVENTS = 5;
/** One request returns at most this many events, and the page shows this many more at a time. */
const PAGE_EVENTS = 200;
/** The page keeps no more, however long it stays open. */
const EVENTS_MAX = 10_000;

type Shown = EventReport | (EventReport & NodeAndPartition);
/** Only a cluster has the other fields. */
type History = { readonly items: readonly Shown[] } & Partial<Omit<ClusterEvents, 'items'>>;

function MissingNodes({ missing = [] }: { readonly missing: readonly Missing[] | undefined }) {
  return missing.length === 0 ? null : (
    <Notice tone="warning">Events may be missing. {missing.map(missingText).join(' ')}</Notice>
  );
}

function toneOf({ severity, resolves }: EventReport): Tone {
  if (severity === 'info') return resolves === null ? 'neutral' : 'good';
  return severity === 'critical' ? 'danger' : 'warning';
}

/** Shows the newest event first. */
function EventList({
  events,
  when,
}: {
  readonly events: readonly Shown[];
  readonly when: (seconds: number) => string;
}) {
  if (events.length === 0) {
    return (
      <Empty icon="activity" title="Nothing has happened yet">
        Changes of health, disks and jobs will appear here.
      </Empty>
    );
  }
  return (
    <ul class="events">
      {events.toReversed().map((event) => (
        <li key={'node' in event ? `${placeText(event)} ${event.id}` : event.id} class={`tone-${toneOf(event)}`}>
          <Icon name={toneIcon(toneOf(event))} />
          <span class="grow">
            <span class="visually-hidden">{event.severity}: </span>
            <MessageText text={event.message} />
            {'node' in event && <span class="muted small"> {placeText(event)}</span>}
          </span>
          <time class="muted small nowrap" title={formatLocalTime(event.time)}>
            {when(event.time)}
          </time>
        </li>
      ))}
    </ul>
  );
}

export function RecentEvents() {
  const verb = useIsCluster() ? 'events-all' : 'events';
  const load = useLoad<History>(() => control({ verb, limit: RECENT_EVENTS }), [], EVERY_MS);
  return (
    <Card title="Recent events" flush actions={<a href={href(['overview', 'events'])}>All events</a>}>
      <MissingNodes missing={load.data?.missing} />
      <Loaded load={load}>{({ items }) => <EventList events={items} when={formatAgo} />}</Loaded>
    </Card>
  );
}

const FILTERS = [
  { id: 'all', label: 'All' },
  { id: 'trouble', label: 'Warnings and critical' },
] as const;

export function EventsPage() {
  const known = useRef<History>({ items: [] });
  const isCluster = useIsCluster();
  const [filter, setFilter] = useState<'all' | 'trouble'>('all');
  const [shown, setShown] = useState(PAGE_EVENTS);
  const load = useLoad(
    async (signal) => {
      for (let history = known.current; ;) {
        const page: History = isCluster
          ? await control({ verb: 'events-all', after: history.next ?? {}, limit: PAGE_EVENTS })
          : await control({ verb: 'events', after: history.items.at(-1)?.id ?? 0, limit: PAGE_EVENTS });
        history = { ...page, items: [...history.items, ...page.items].slice(-EVENTS_MAX) };
        if (page.items.length === 0 || signal.aborted) {
          known.current = history;
          return known.current;
        }
      }
    },
    [],
    EVERY_MS,
  );
  const matching = (load.data?.items ?? []).filter(({ severity }) => filter === 'all' || severity !== 'info');
  return (
    <Page
      title="Events"
      back={{ label: 'Overview', href: href(['overview']) }}
      description={
        <>
          To have events sent to you, <a href={href(['alerts'], { add: '' })}>add a receiver</a>.
        </>
      }
    >
      <MissingNodes missing={load.data?.missing} />
      <Tabs label="Severity" tabs={FILTERS} current={filter} onSelect={setFilter} />
      <Card flush>
        <Loaded load={load}>
          {() =>
            matching.length === 0 && filter === 'trouble' ? (
              <Empty icon="good" title="There was no trouble" />
            ) : (
              <EventList events={matching.slice(-shown)} when={formatLocalTime} />
            )
          }
        </Loaded>
      </Card>
      {matching.length > shown && (
        <Button
          onClick={() => {
            setShown(shown + PAGE_EVENTS);
          }}
        >
          Show older events
        </Button>
      )}
    </Page>
  );
}
