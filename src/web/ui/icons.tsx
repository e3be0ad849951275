/** The console's icons: strokes on a grid of 24 by 24 that take the colour of the text. */

const CIRCLE = 'M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18z';
const SHEET = 'M14 3H7a2 2 0 0 0-2 2v14a2 2 0 0 0 2 2h10a2 2 0 0 0 2-2V8zM14 3v5h5';
const FOLDER = 'M3 7a2 2 0 0 1 2-2h4l2 2.5h8a2 2 0 0 1 2 2V17a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2z';
const FRAME = 'M5 4h14a2 2 0 0 1 2 2v12a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2V6a2 2 0 0 1 2-2z';
const TRAY = 'M4 16v2a2 2 0 0 0 2 2h12a2 2 0 0 0 2-2v-2';

const PATHS = {
  overview: 'M4 4h6v8H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 16h6v4H4z',
  disk: 'M3 13l2.5-7A1.5 1.5 0 0 1 7 5h10a1.5 1.5 0 0 1 1.5 1l2.5 7v4a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2zM3 13h18M7 16h.01M10.5 16h.01',
  cluster: 'M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4',
  folder: FOLDER,
  'folder-plus': `${FOLDER}M12 10.5v5M9.5 13h5`,
  file: SHEET,
  text: `${SHEET}M9 13h6M9 17h4`,
  image: `${FRAME}M3 17l5-5 4 4 3-3 6 6M15.5 8.5h.01`,
  video: `${FRAME}M10 9l5 3-5 3z`,
  audio: 'M9 17V6l10-2v11M9 17a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0zM19 15a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0z',
  bucket: 'M4 6.5C4 5 7.5 4 12 4s8 1 8 2.5S16.5 9 12 9 4 8 4 6.5zM4 6.5L6 18c.3 1.5 3 2.5 6 2.5s5.7-1 6-2.5l2-11.5',
  user: 'M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8zM5 20c.5-3 3-5 7-5s6.5 2 7 5',
  users:
    'M9 5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7zM3 20c.4-3 2.5-5 6-5s5.6 2 6 5M16 5.3a3.5 3.5 0 0 1 0 6.4M18 15.5c1.7.8 2.7 2.4 3 4.5',
  key: 'M8 12a4 4 0 1 0 0 8 4 4 0 0 0 0-8zM11 13l9-9M17 7l3 3M14 10l2 2',
  lock: 'M6 11h12a1 1 0 0 1 1 1v7a1 1 0 0 1-1 1H6a1 1 0 0 1-1-1v-7a1 1 0 0 1 1-1zM8 11V8a4 4 0 0 1 8 0v3',
  shield: 'M12 3l8 3v6c0 4.5-3.2 7.7-8 9-4.8-1.3-8-4.5-8-9V6zM9 12l2.2 2.2L15 10',
  bell: 'M6 16v-5a6 6 0 0 1 12 0v5l1.5 2h-15zM10 21h4',
  archive: 'M3 5h18v4H3zM5 9v10h14V9M10 13h4',
  check: 'M5 12.5l4.5 4.5L19 7',
  good: `${CIRCLE}M8.5 12.3l2.5 2.5 4.7-5.3`,
  info: `${CIRCLE}M12 11v5M12 8h.01`,
  warning:
    'M10.5 4.8L3 17.5A1.7 1.7 0 0 0 4.5 20h15a1.7 1.7 0 0 0 1.5-2.5L13.5 4.8a1.7 1.7 0 0 0-3 0zM12 9.5v4M12 16.7h.01',
  danger: 'M8.3 3h7.4L21 8.3v7.4L15.7 21H8.3L3 15.7V8.3zM12 7.5v5.5M12 16.3h.01',
  clock: `${CIRCLE}M12 7v5l3 2`,
  history: 'M4 9a8.5 8.5 0 1 1-.3 5M3.5 4.5V9H8M12 8v4.5l3 1.5',
  refresh: 'M20 10a8 8 0 0 0-14.5-2.5M5 3.5V8h4.5M4 14a8 8 0 0 0 14.5 2.5M19 20.5V16h-4.5',
  activity: 'M3 12h4l3-7 4 14 3-7h4',
  bars: 'M4 4v16M4 7h16M4 12h11M4 17h6',
  plus: 'M12 5v14M5 12h14',
  close: 'M6 6l12 12M18 6L6 18',
  trash: 'M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5',
  edit: 'M4 20l1-4.5L16 4.5a2.4 2.4 0 0 1 3.5 3.5L8.5 19zM14 6.5l3.5 3.5',
  copy: 'M10 9h9a1 1 0 0 1 1 1v9a1 1 0 0 1-1 1h-9a1 1 0 0 1-1-1v-9a1 1 0 0 1 1-1zM5 15a1 1 0 0 1-1-1V5a1 1 0 0 1 1-1h9a1 1 0 0 1 1 1',
  upload: `${TRAY}M12 15V4M7.5 8.5L12 4l4.5 4.5`,
  download: `${TRAY}M12 4v11M7.5 10.5L12 15l4.5-4.5`,
  link: 'M10 14a4 4 0 0 0 5.7 0l3.3-3.3A4 4 0 0 0 13.3 5L12 6.3M14 10a4 4 0 0 0-5.7 0L5 13.3a4 4 0 0 0 5.7 5.7l1.3-1.3',
  search: 'M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM16 16l4.5 4.5',
  eye: 'M2.5 12S6 5.5 12 5.5s9.5 6.5 9.5 6.5-3.5 6.5-9.5 6.5S2.5 12 2.5 12zM12 9.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5z',
  more: 'M5 11.2a.8.8 0 1 0 .01 0zM12 11.2a.8.8 0 1 0 .01 0zM19 11.2a.8.8 0 1 0 .01 0z',
  left: 'M14.5 6l-6 6 6 6',
  right: 'M9.5 6l6 6-6 6',
  play: 'M7 5l12 7-12 7z',
  pause: 'M8.5 5v14M15.5 5v14',
  swap: 'M4 8h15M15.5 4.5L19 8l-3.5 3.5M20 16H5M8.5 12.5L5 16l3.5 3.5',
  sun: 'M12 8a4 4 0 1 0 0 8 4 4 0 0 0 0-8zM12 2.5v2M12 19.5v2M2.5 12h2M19.5 12h2M5.3 5.3l1.4 1.4M17.3 17.3l1.4 1.4M5.3 18.7l1.4-1.4M17.3 6.7l1.4-1.4',
  moon: 'M20 14.5A8.5 8.5 0 0 1 9.5 4 8.5 8.5 0 1 0 20 14.5z',
  screen: 'M4 5h16a1 1 0 0 1 1 1v9a1 1 0 0 1-1 1H4a1 1 0 0 1-1-1V6a1 1 0 0 1 1-1zM12 16v4M8 20h8',
  'sign-out': 'M10 4H6a2 2 0 0 0-2 2v12a2 2 0 0 0 2 2h4M10 12h10M16 8l4 4-4 4',
} as const;

export type IconName = keyof typeof PATHS;

/** Draws an icon. An icon is decoration, so the text or label beside it must carry the meaning. */
export function Icon({ name, size = 16 }: { readonly name: IconName; readonly size?: number }) {
  return (
    <svg
      class="icon"
      width={size}
      height={size}
      viewBox="0 0 24 24"
      fill="none"
      stroke="currentColor"
      stroke-width="1.8"
      stroke-linecap="round"
      stroke-linejoin="round"
      aria-hidden="true"
    >
      <path d={PATHS[name]} />
    </svg>
  );
}

/** Ostraka's mark: a jar in three shards. */
export function Logo({ size = 28 }: { readonly size?: number }) {
  return (
    <svg class="icon" width={size} height={size} viewBox="0 0 32 32" fill="var(--brand)" aria-hidden="true">
      <path d="M10 2h12v2.5l-2 1.5v2c2.5 1 4.6 2.6 5.8 4.7L16.5 16 7.8 10.7C9 9.5 10.4 8.6 12 8V6l-2-1.5z" />
      <path d="M6.8 12l8.7 5.3L13.8 30H12c-4-3-7-7.5-7-12.5 0-2 .6-4 1.8-5.5z" opacity=".8" />
      <path d="M26.5 14.2c.3 1 .5 2.1.5 3.3 0 5-3 9.5-7 12.5h-4.6l1.7-12.5z" opacity=".6" />
    </svg>
  );
}
