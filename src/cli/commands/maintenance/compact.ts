/** `ostraka compact`: starts, watches and cancels the job that reclaims the space of deleted and overwritten data. */
import { isJobActive } from '../../../engine/durability/jobs/progress.js';
import { compactSentences } from '../../../admin/monitoring/api/space-text.js';
import { remoteCommand } from '../../shared/command.js';
import { forPartitions } from '../../shared/each-partition.js';
import { POOL } from '../../shared/parameters.js';
import { controlJob, jobRequest, RATE, shouldWaitForJob } from '../../shared/watch-job.js';

export const compact = remoteCommand('compact', 'free the space of deleted and overwritten data now', {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--watch': 'show progress until the run ends, and report what it freed',
    ...RATE,
    '--cancel': 'cancel the run',
  },
  help: `
Data is stored in blobs of up to 8 MiB, and a blob keeps its space while a part
of it is in use. This command copies those parts into new blobs, and frees the
old ones. "ostraka status" shows the space to gain as reclaimable.

The pool does the same by itself as space runs short, and a write waits for it.
The command is useful when other programs need the space on the disks, or before
a burst of writes. It does not change what df shows.

On a running pool, the command starts the job and returns, unless --watch is
given. It opens a closed pool, and waits until the job ends. The run fails if
offline disks or damage have kept it from freeing some space.`,
  examples: ['photos --watch', 'photos --rate 50M'],
}).action((session, given) =>
  forPartitions(session, jobRequest('compact', given), ({ output }, client, opened) =>
    controlJob(output, client, 'compact', { ...given, waits: shouldWaitForJob(given, opened) }, ({ job }) => {
      if (job.state === 'cancelled') output.line('The run was cancelled.');
      if (!isJobActive(job) && job.result !== null) output.lines(compactSentences(job.result));
    }),
  ),
);
