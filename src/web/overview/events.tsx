/** The pool's events: the newest few on the overview, and the whole history on a page of its own. */
import { useRef, useState } from 'preact/hooks';
import type { EventReport } from '../../monitoring/api/event-report.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { formatAgo, formatTime } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { toneIcon, type Tone } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Page, Tabs } from '../ui/page.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Message } from './message.js';

const EVERY_MS = 3000;
const RECENT_EVENTS = 5;
/** One request returns at most this many events, and the page shows this many more at a time. */
const PAGE_EVENTS = 200;
/** The page keeps no more, however long it stays open. */
const EVENTS_MAX = 10_000;

function toneOf({ severity, resolves }: EventReport): Tone {
  if (severity === 'info') return resolves === null ? 'neutral' : 'good';
  return severity === 'critical' ? 'danger' : 'warning';
}

/** Shows the newest event first. */
function EventList({ events, when }: { readonly events: readonly EventReport[]; readonly when: (seconds: number) => string }) {
  if (events.length === 0)
    return (
      <Empty icon="activity" title="Nothing has happened yet">
        Changes of health, disks and jobs will appear here.
      </Empty>
    );
  return (
    <ul class="events">
      {events.toReversed().map((event) => (
        <li key={event.id} class={`tone-${toneOf(event)}`}>
          <Icon name={toneIcon(toneOf(event))} />
          <span class="grow">
            <span class="visually-hidden">{event.severity}: </span>
            <Message text={event.message} />
          </span>
          <time class="muted small nowrap" title={formatTime(event.time)}>
            {when(event.time)}
          </time>
        </li>
      ))}
    </ul>
  );
}

export function RecentEvents() {
  const load = useLoad(() => control({ verb: 'events', limit: RECENT_EVENTS }), [], EVERY_MS);
  return (
    <Card title="Recent events" flush actions={<a href={href(['overview', 'events'])}>All events</a>}>
      <Loaded load={load}>{({ items }) => <EventList events={items} when={formatAgo} />}</Loaded>
    </Card>
  );
}

const FILTERS = [
  { id: 'all', label: 'All' },
  { id: 'trouble', label: 'Warnings and critical' },
] as const;

export function EventsPage() {
  const known = useRef<readonly EventReport[]>([]);
  const [filter, setFilter] = useState<'all' | 'trouble'>('all');
  const [shown, setShown] = useState(PAGE_EVENTS);
  const load = useLoad(
    async (signal) => {
      for (let events = known.current; ;) {
        const { items } = await control({ verb: 'events', after: events.at(-1)?.id ?? 0, limit: PAGE_EVENTS });
        events = [...events, ...items].slice(-EVENTS_MAX);
        if (items.length === 0 || signal.aborted) return (known.current = events);
      }
    },
    [],
    EVERY_MS,
  );
  const matching = (load.data ?? []).filter(({ severity }) => filter === 'all' || severity !== 'info');
  return (
    <Page
      title="Events"
      back={{ label: 'Overview', href: href(['overview']) }}
      description={
        <>
          To have events sent to you, run <code>ostraka alert add</code>.
        </>
      }
    >
      <Tabs label="Severity" tabs={FILTERS} current={filter} onSelect={setFilter} />
      <Card flush>
        <Loaded load={load}>
          {() =>
            matching.length === 0 && filter === 'trouble' ? (
              <Empty icon="good" title="There was no trouble" />
            ) : (
              <EventList events={matching.slice(-shown)} when={formatTime} />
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
