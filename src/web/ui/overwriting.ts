/** Keeps a dialog that saves a whole document from replacing, unseen, what somebody else has saved meanwhile. */
import { useRef } from 'preact/hooks';

/** Returns the check to run before saving. It fails once for each change, so that a second attempt replaces that. */
export function useOverwriteCheck<Stored>(opened: Stored): (present: Stored) => void {
  const known = useRef(JSON.stringify(opened));
  return (present) => {
    const isChanged = JSON.stringify(present) !== known.current;
    known.current = JSON.stringify(present);
    if (!isChanged) return;
    throw new Error('Somebody has changed this since you opened it. Cancel to see that, or save again to replace it.');
  };
}
