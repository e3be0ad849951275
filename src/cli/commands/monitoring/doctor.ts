/** `ostraka doctor`: shows what could still lose a pool's files, and what to do about it. */
import { doctorReport, type DoctorReport, type DoctorCheck } from '../../../admin/doctor/report.js';
import { THREATS } from '../../../admin/doctor/threats.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { partitionSuffix } from '../../../pool/config/partition-name.js';
import { remoteCommand } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { POOL, repeated } from '../../shared/parameters.js';
import { warnOfOtherProgram } from '../mounting/service-control.js';

function printPoint(output: Output, { id, state, message, command, partition }: DoctorCheck): void {
  const { red, green, yellow, cyan } = output.colours;
  const colour = { open: red, covered: green, dismissed: yellow }[state];
  const place = partition === undefined ? '' : `, partition ${partition}`;
  output.line(`  ${colour(state)} (${id}${place})`);
  output.paragraph(message, 4);
  if (state === 'open' && command !== null) output.line(`    ${cyan(command)}`);
}

export function printDoctor(output: Output, pool: string, { points, open }: DoctorReport, onlyOpen = false): void {
  for (const [threat, title] of Object.entries(THREATS)) {
    const shown = points.filter((check) => check.threat === threat && (!onlyOpen || check.state === 'open'));
    if (shown.length === 0) continue;
    output.line(output.colours.bold(title));
    for (const check of shown) printPoint(output, check);
    output.line();
  }
  const dismissed = points.filter(({ state }) => state === 'dismissed').length;
  if (open === 0) {
    const others = dismissed === 0 ? '' : `, and ${plural(dismissed, 'is', 'are')} dismissed`;
    output.line(`No point is open${others}.`);
  } else {
    output.line(
      `${plural(open, 'point is', 'points are')} open. To accept one as it is: ostraka doctor ${pool} --dismiss POINT`,
    );
  }
}

export const doctor = remoteCommand('doctor', "show what could still lose a pool's files, and what to do about it", {
  clusterName: 'whole',
  takes: {
    ...POOL,
    '--dismiss <POINT>': repeated('accept an open point, until its cause changes'),
    '--undismiss <POINT>': repeated('open a dismissed point again'),
  },
  help: `
The points cover a disk failure, a deletion, ransomware, fire, a lost key and a
fault that nobody hears of. A point is covered by what the pool has observed,
and not by a setting alone. The exit code is 7 while a point is open, unless an
option has changed one.`,
  examples: ['photos', 'photos --dismiss off-site'],
}).action(async ({ output, pool, partitions, open, remote }, { dismiss = [], undismiss = [] }) => {
  if (remote === undefined) await warnOfOtherProgram(output, pool);
  const changes = [
    ...dismiss.map((id) => ({ id, dismissed: true })),
    ...undismiss.map((id) => ({ id, dismissed: false })),
  ];
  const report = await open(
    async (client) => {
      let answer = await client.request({ verb: 'doctor' });

      // A cluster answers for all partitions. NAME.N selects the points of one, if the answer has such a partition.
      const named = partitionSuffix(pool) ?? (partitions === 'one' ? 0 : undefined);
      const partition = answer.points.find((check) => check.partition === named)?.partition;
      const own = (): DoctorCheck[] =>
        answer.points.filter((check) => partition === undefined || check.partition === partition);
      const unknown = changes.find(({ id }) => !own().some((check) => check.id === id && check.state !== 'covered'));
      if (unknown !== undefined) {
        refuse('ENOENT', `the point "${unknown.id}" is not open`, `"ostraka doctor ${pool}" lists the points.`);
      }
      for (const change of changes) answer = await client.request({ verb: 'doctor-dismiss', ...change, partition });
      return doctorReport(own());
    },
    { quiet: changes.length === 0 },
  );
  printDoctor(output, pool, report);
  output.result({ pool, ...report });
  if (report.open > 0 && changes.length === 0) process.exitCode = exitCodes.found.code;
});
