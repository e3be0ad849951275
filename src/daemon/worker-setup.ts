/** What every worker process does at its start. */
import { readFile, writeFile } from 'node:fs/promises';
import { systemClock } from '../base/async/clock.js';
import { onAnyBug } from '../base/bugs.js';
import { nativeIo } from '../base/native/native-io.js';
import { keepMemory } from '../pool/process/memory-keeper.js';
import { onStopSignal } from '../pool/process/stop-signals.js';
import { ignoreOptionalStep } from '../base/expected-errors.js';

const EXIT_BUG = 70;
const OOM_SCORE = '/proc/self/oom_score_adj';

/** Makes the process end with its parent, and after a bug. @param reportBug runs just before that exit */
export async function becomeWorker(
  name: 's3-worker' | 'transfer-worker',
  reportBug: (error: unknown) => void,
): Promise<void> {
  const io = nativeIo();
  io.endWithParent();
  process.title = `ostraka ${name} ${process.argv[2] ?? ''}`;
  // A terminal or a shutdown sends these to the parent too, which then lets the requests in progress end.
  onStopSignal(() => undefined);
  onAnyBug((error) => {
    reportBug(error);
    return io.exitAtOnce(EXIT_BUG);
  });
  // A service shields the parent when memory runs out. The kernel should rather take a worker. A user's service has a
  // positive score.
  const oomScore = await readFile(OOM_SCORE, 'utf8').catch(ignoreOptionalStep);
  if (Number(oomScore) < 0) await writeFile(OOM_SCORE, '0').catch(ignoreOptionalStep);
  keepMemory(systemClock);
}
