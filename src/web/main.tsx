/** The entry of the console: its list of pages, and the start of the application. */
import { render } from 'preact';
import './shell.css';
import { OverviewPage } from './overview/page.js';
import { ConsoleShell, type PageEntry } from './shell.js';
import { restoreTheme } from './ui/theme.js';

/** The pages in the order of the navigation. A session starts on the first one that it may see. */
const PAGES: readonly PageEntry[] = [
  { id: 'overview', label: 'Overview', icon: 'overview', ofPartition: true, load: () => Promise.resolve(OverviewPage) },

  {
    id: 'cluster',
    label: 'Cluster',
    icon: 'cluster',
    forClusters: true,
    load: async () => (await import('./cluster/page.js')).ClusterPage,
  },

  {
    id: 'disks',
    label: 'Disks',
    icon: 'disk',
    ofPartition: true,
    load: async () => (await import('./disks/page.js')).DisksPage,
  },

  {
    id: 'files',
    label: 'Files',
    icon: 'folder',
    ofPartition: true,
    forUsers: true,
    load: async () => (await import('./files/page.js')).FilesPage,
  },

  {
    id: 'snapshots',
    label: 'Snapshots',
    icon: 'history',
    ofPartition: true,
    load: async () => (await import('./snapshots/page.js')).SnapshotsPage,
  },

  {
    id: 'space',
    label: 'Space',
    icon: 'bars',
    ofPartition: true,
    load: async () => (await import('./space/page.js')).SpacePage,
  },

  {
    id: 'backups',
    label: 'Backups',
    icon: 'archive',
    ofPartition: true,
    load: async () => (await import('./backups/page.js')).BackupsPage,
  },

  { id: 'alerts', label: 'Alerts', icon: 'bell', load: async () => (await import('./alerts/page.js')).AlertsPage },

  {
    id: 'buckets',
    label: 'Buckets',
    icon: 'bucket',
    forUsers: true,
    load: async () => (await import('./buckets/page.js')).BucketsPage,
  },

  { id: 'access', label: 'Access', icon: 'key', load: async () => (await import('./access/page.js')).AccessPage },

  {
    id: 'quotas',
    label: 'Quotas',
    icon: 'activity',
    ofPartition: true,
    load: async () => (await import('./quotas/page.js')).QuotasPage,
  },
  { id: 'targets', label: 'Targets', icon: 'link', load: async () => (await import('./targets/page.js')).TargetsPage },
];

restoreTheme();
render(<ConsoleShell pages={PAGES} />, document.getElementById('app') ?? document.body);
