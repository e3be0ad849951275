/** The frame around every page: the navigation, the pool's health, and the banner that reports a lost daemon. */
import type { FunctionComponent } from 'preact';
import { useEffect, useErrorBoundary, useRef } from 'preact/hooks';
import type { StatusReport } from '../admin/monitoring/api/status-report.js';
import type { ClusterStatus } from '../admin/monitoring/api/whole-cluster.js';
import {
  ApiError,
  chosenPartition,
  currentSession,
  inPartition,
  leave,
  type BrowserSession,
  createControl,
} from './api/client.js';
import { TaskList } from './tasks/list.js';
import { Button } from './ui/button.js';
import { Confirmations } from './ui/dialog.js';
import { Select } from './ui/field.js';
import { errorText } from './ui/format.js';
import { Icon, Logo, type IconName } from './ui/icons.js';
import { Badge, Notice } from './ui/indicators.js';
import { ONCE, useLoad, useStore, type LoadedData } from './ui/load.js';
import { Card, Page, type PageProps } from './ui/page.js';
import { HEALTH, PoolStatus, WholeStatus } from './ui/pool-status.js';
import { href, useRoute } from './ui/router.js';
import { Empty, ErrorState, Loaded, Loading } from './ui/states.js';
import { chooseTheme, theme } from './ui/theme.js';
import { runWithToast, Toasts } from './ui/toast.js';

/** A page of the console, as the navigation lists and loads it. */
export interface PageEntry {
  /** The first segment of the page's routes. */
  readonly id: string;
  readonly label: string;
  readonly icon: IconName;
  /** Whether S3 users see the page too. */
  readonly forUsers?: boolean;
  /** Whether only a cluster has the page. */
  readonly forClusters?: boolean;
  /** Whether the page shows one partition of a cluster at a time. */
  readonly ofPartition?: boolean;
  readonly load: () => Promise<FunctionComponent<PageProps>>;
}

/** Progress bars move smoothly at this interval, and a status costs the daemon little. */
const STATUS_EVERY_MS = 2000;
/** The status of a cluster asks every leader. */
const CLUSTER_EVERY_MS = 5000;
/** A user's page asks only to learn whether the daemon and the session are still there. */
const SESSION_EVERY_MS = 10_000;
/** A daemon that hangs must not leave the last health on the screen. It waits only a few seconds for a slow disk. */
const STATUS_LIMIT_MS = 30_000;

const THEMES = {
  system: { icon: 'screen', next: 'light' },
  light: { icon: 'sun', next: 'dark' },
  dark: { icon: 'moon', next: 'system' },
} as const;

const fetchStatus = (): Promise<StatusReport> =>
  createControl({ signal: AbortSignal.timeout(STATUS_LIMIT_MS) })({ verb: 'status' });
const fetchCluster = (): Promise<ClusterStatus> =>
  createControl({ signal: AbortSignal.timeout(STATUS_LIMIT_MS) })({ verb: 'status-all' });

function PartitionChoice({
  whole,
  entry,
}: {
  readonly whole: ClusterStatus | undefined;
  readonly entry: PageEntry | undefined;
}) {
  if (whole === undefined || whole.partitions.length === 1 || entry?.ofPartition !== true) return null;
  const options = whole.partitions.map(({ partition, pool }) => ({
    value: String(partition),
    label: `Partition ${partition} (${pool})`,
  }));
  const choose = (value: string) => location.assign(inPartition(Number(value), href([entry.id])));
  return (
    <div class="partition-choice">
      <Select label="Shown partition" hideLabel options={options} value={String(chosenPartition)} onChange={choose} />
    </div>
  );
}

function Account({ session }: { readonly session: BrowserSession }) {
  const chosen = useStore(theme);
  const { icon, next } = THEMES[chosen];
  return (
    <div class="account">
      <span class="grow muted break">{session.user ?? 'Operator'}</span>
      <Button
        variant="ghost"
        icon={icon}
        label={`Theme: ${chosen}. Switch to ${next}`}
        onClick={() => {
          chooseTheme(next);
        }}
      />
      <Button variant="ghost" icon="sign-out" label="Sign out" onClick={() => void runWithToast(leave)} />
    </div>
  );
}

function Health({ status }: { readonly status: LoadedData<Pick<StatusReport, 'health'> | undefined> }) {
  const { label, tone } = HEALTH[status.error === undefined ? (status.data?.health ?? 'unknown') : 'unknown'];
  return (
    <span role="status">
      {(status.data !== undefined || status.error !== undefined) && (
        <a href={href(['overview'])} aria-label={`Health: ${label}`}>
          <Badge tone={tone} dot>
            {label}
          </Badge>
        </a>
      )}
    </span>
  );
}

function Banner({ error }: { readonly error: unknown }) {
  const status = error instanceof ApiError ? error.status : 0;
  return (
    <div class="banner">
      <Notice tone="danger">
        <p>
          <strong>{status === 0 ? 'The daemon cannot be reached.' : errorText(error)}</strong> This page may be out of
          date. The console keeps trying.
        </p>
      </Notice>
    </div>
  );
}

function Content({ entry, ...props }: PageProps & { readonly entry: PageEntry }) {
  const code = useLoad(entry.load, [entry], ONCE);
  const [crash] = useErrorBoundary() as [unknown, unknown];
  const error = crash ?? code.error;
  // A browser remembers that a module failed to load, so only a reload can try again.
  if (error !== undefined) {
    return (
      <ErrorState
        title="This page could not be shown"
        error={error}
        retry={() => {
          location.reload();
        }}
      />
    );
  }
  return code.data === undefined ? <Loading /> : <code.data {...props} />;
}

function Shell({ session, pages }: { readonly session: BrowserSession; readonly pages: readonly PageEntry[] }) {
  const operator = session.role === 'operator';
  const route = useRoute();
  const main = useRef<HTMLElement>(null);
  const poll = useLoad(
    () => (operator ? fetchStatus() : currentSession().then(() => undefined)),
    [operator],
    operator ? STATUS_EVERY_MS : SESSION_EVERY_MS,
  );
  const status = poll as LoadedData<StatusReport>;
  const isCluster = operator && session.cluster === true;
  const whole = useLoad(
    async () => (isCluster ? fetchCluster() : undefined),
    [isCluster],
    isCluster ? CLUSTER_EVERY_MS : ONCE,
  );
  const visible = pages.filter(
    (page) => (operator || page.forUsers === true) && (page.forClusters !== true || session.cluster === true),
  );
  const isLink = route.page.startsWith('login=');
  useEffect(() => {
    // A sign-in link that is opened in this tab changes only the fragment, so the browser does not load the page again.
    if (isLink && location.hash !== '') location.reload();
  }, [isLink]);
  const entry = route.page === '' || isLink ? visible[0] : visible.find(({ id }) => id === route.page);
  const shown = useRef(entry);
  useEffect(() => {
    document.querySelector('.navigation [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' });
    if (shown.current === entry) return;
    shown.current = entry;
    main.current?.focus({ preventScroll: true });
    window.scrollTo(0, 0);
  }, [entry]);
  return (
    <PoolStatus.Provider value={status}>
      <div class="shell">
        <header class="sidebar">
          <button type="button" class="button skip-link" onClick={() => main.current?.focus()}>
            Skip to the content
          </button>
          <div class="brand">
            <Logo />
            <span>Ostraka</span>
          </div>
          <div class="pool-summary">
            <strong title={session.pool}>{session.pool}</strong>
            {operator && <Health status={isCluster ? whole : status} />}
          </div>
          <nav class="navigation" aria-label="Pages">
            {visible.map((page) => (
              <a key={page.id} href={href([page.id])} aria-current={page === entry ? 'page' : undefined}>
                <Icon name={page.icon} size={18} />
                {page.label}
              </a>
            ))}
          </nav>
          <Account session={session} />
        </header>
        <main ref={main} tabIndex={-1}>
          {status.error !== undefined && <Banner error={status.error} />}
          {operator && <TaskList />}
          <PartitionChoice whole={whole.data} entry={entry} />
          {entry === undefined ? (
            <Page title="Page not found">
              <Card>
                <Empty
                  icon="search"
                  title="There is no such page"
                  action={<Button href="#/">Go to the first page</Button>}
                >
                  The address is wrong, or only the operator may see this page.
                </Empty>
              </Card>
            </Page>
          ) : (
            <WholeStatus.Provider value={isCluster ? whole : undefined}>
              <Content key={entry.id} entry={entry} session={session} route={route} />
            </WholeStatus.Provider>
          )}
        </main>
      </div>
      <Confirmations />
      <Toasts />
    </PoolStatus.Provider>
  );
}

export function ConsoleShell({ pages }: { readonly pages: readonly PageEntry[] }) {
  return (
    <Loaded load={useLoad(() => currentSession(), [], ONCE)}>
      {(session) => <Shell session={session} pages={pages} />}
    </Loaded>
  );
}
