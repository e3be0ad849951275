/** Shows loaded data, or that the user's policies do not allow it to be read. */
import type { ComponentChildren } from 'preact';
import { ApiError } from '../api/client.js';
import type { LoadedData } from '../ui/load.js';
import { Empty, ErrorState, Loaded } from '../ui/states.js';

interface PermittedProps<Data> {
  readonly load: LoadedData<Data>;
  /** The action that a policy must allow. */
  readonly action: string;
  readonly children: (data: Data) => ComponentChildren;
}

export function Permitted<Data>({ load, action, children }: PermittedProps<Data>) {
  if (load.error === undefined) return <Loaded load={load}>{children}</Loaded>;
  if (!(load.error instanceof ApiError) || load.error.code !== 'AccessDenied') {
    return <ErrorState error={load.error} retry={load.reload} />;
  }
  return (
    <Empty icon="lock" title="You are not allowed to see this">
      Ask the pool’s operator for the permission <code>{action}</code>.
    </Empty>
  );
}
