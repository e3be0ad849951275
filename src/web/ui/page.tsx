/** The layout of a page: its heading, cards, tabs and lists of facts. */
import { Fragment, type ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import type { BrowserSession } from '../api/client.js';
import { Icon } from './icons.js';
import type { BrowserRoute } from './router.js';

/** What the shell passes to each page. */
export interface PageProps {
  readonly session: BrowserSession;
  readonly route: BrowserRoute;
}

interface SectionProps {
  readonly description?: ComponentChildren;
  readonly actions?: ComponentChildren;
  readonly children?: ComponentChildren;
}

interface PageLayoutProps extends SectionProps {
  readonly title: string;
  /** A link to the page above this one. */
  readonly back?: { readonly label: string; readonly href: string };
}

export function Page({ title, back, description, actions, children }: PageLayoutProps) {
  useEffect(() => {
    // The browser stores titles in its history, so the title names the page and never a file.
    const page = document.querySelector('.navigation [aria-current]')?.textContent;
    document.title = `${page ?? 'Console'} · Ostraka`;
  }, [title]);
  return (
    <div class="page">
      <header class="page-header">
        <div>
          {back !== undefined && (
            <a class="back-link small" href={back.href}>
              <Icon name="left" size={14} />
              {back.label}
            </a>
          )}
          <h1>{title}</h1>
          {description !== undefined && <p class="muted">{description}</p>}
        </div>
        {actions !== undefined && <div class="row">{actions}</div>}
      </header>
      {children}
    </div>
  );
}

/**
 * A framed section of a page, with an optional heading. `flush` removes the padding, for a table that reaches the
 * card's edges.
 */
export function Card({
  title,
  description,
  actions,
  flush = false,
  children,
}: SectionProps & { readonly title?: string; readonly flush?: boolean }) {
  return (
    <section class="card">
      {title !== undefined && (
        <div class="card-header">
          <div>
            <h2>{title}</h2>
            {description !== undefined && <p class="muted small">{description}</p>}
          </div>
          {actions !== undefined && <div class="row">{actions}</div>}
        </div>
      )}
      <div class={flush ? 'card-body flush' : 'card-body stack'}>{children}</div>
    </section>
  );
}

/** Names and their values. A fact whose value is null or undefined is left out. */
export function Facts({ items }: { readonly items: readonly (readonly [name: string, value: ComponentChildren])[] }) {
  return (
    <dl class="facts">
      {items
        .filter(([, value]) => value !== null && value !== undefined)
        .map(([name, value]) => (
          <Fragment key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </Fragment>
        ))}
    </dl>
  );
}

interface TabsProps<Id> {
  readonly label: string;
  /** A tab with `href` is a link. Any other tab calls `onSelect`. */
  readonly tabs: readonly { readonly id: Id; readonly label: string; readonly href?: string }[];
  readonly current: Id;
  readonly onSelect?: (id: Id) => void;
}

export function Tabs<Id extends string>({ label, tabs, current, onSelect }: TabsProps<Id>) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) =>
        tab.href === undefined ? (
          <button
            key={tab.id}
            type="button"
            class="tab"
            aria-pressed={tab.id === current}
            onClick={() => onSelect?.(tab.id)}
          >
            {tab.label}
          </button>
        ) : (
          <a key={tab.id} class="tab" href={tab.href} aria-current={tab.id === current ? 'page' : undefined}>
            {tab.label}
          </a>
        ),
      )}
    </nav>
  );
}
