/** What a page shows in place of data: the empty, loading and error states. */
import type { ComponentChildren } from 'preact';
import { ApiError } from '../api/client.js';
import { Button } from './button.js';
import { Icon, type IconName } from './icons.js';
import { Notice } from './indicators.js';
import type { LoadedData } from './load.js';
import { ErrorMessage } from './message.js';

interface EmptyProps {
  readonly icon?: IconName;
  readonly title: string;
  readonly action?: ComponentChildren;
  readonly children?: ComponentChildren;
}

export function Empty({ icon = 'info', title, action, children }: EmptyProps) {
  return (
    <div class="state">
      <span class="state-icon tone-neutral">
        <Icon name={icon} size={22} />
      </span>
      <strong>{title}</strong>
      {children !== undefined && <p class="muted">{children}</p>}
      {action !== undefined && <div class="row">{action}</div>}
    </div>
  );
}

export function Loading({ label = 'Loading…' }: { readonly label?: string }) {
  return (
    <div class="state muted" role="status">
      <span class="spinner" />
      {label}
    </div>
  );
}

export function ErrorState({
  error,
  title = 'This could not be loaded',
  retry,
}: {
  readonly error: unknown;
  readonly title?: string;
  readonly retry?: () => void;
}) {
  return (
    <div class="state" role="alert">
      <span class="state-icon tone-danger">
        <Icon name="danger" size={22} />
      </span>
      <strong>{title}</strong>
      <p class="muted">
        <ErrorMessage error={error} />
      </p>
      {retry !== undefined && (
        <div class="row">
          <Button icon="refresh" onClick={retry}>
            Try again
          </Button>
        </div>
      )}
    </div>
  );
}

/** Shows the data of `useLoad` once there is any, and until then the loading or error state. */
export function Loaded<Data>({
  load,
  children,
}: {
  readonly load: LoadedData<Data>;
  readonly children: (data: Data) => ComponentChildren;
}) {
  const { data, error, reload } = load;
  if (data === undefined) return error === undefined ? <Loading /> : <ErrorState error={error} retry={reload} />;
  // The shell reports a daemon that cannot be reached.
  const isOutdated = error instanceof ApiError && error.status !== 0;
  return (
    <>
      {isOutdated && (
        <Notice tone="warning">
          This is out of date. <ErrorMessage error={error} />
        </Notice>
      )}
      {children(data)}
    </>
  );
}
