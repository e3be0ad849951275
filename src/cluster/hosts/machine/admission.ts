/**
 * Invitations, and the exchange in which a running host gives the authority's key to an invited machine. An invitation
 * names a host, holds the authority's certificate, and has a token that the authority's key has signed together with
 * the time at which it expires.
 */
import { Buffer } from 'node:buffer';
import { createHmac, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { createServer, type Server } from 'node:https';
import * as v from 'valibot';
import { systemClock } from '../../../base/async/clock.js';
import { integer } from '../../../base/data/schemas.js';
import type { OperatingError } from '../../../base/errors.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { HttpClient, readBody } from '../../../base/net/http.js';
import { tryPort } from '../../../base/net/ports.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { formatDuration } from '../../../base/values/duration.js';
import { formatMoment } from '../../../base/values/moment.js';
import {
  type Host,
  knownHosts,
  type HostAddress,
  PORT_OFFSETS,
  servicePort,
  type HostServiceName,
  SERVICES,
  serviceUrl,
} from './host.js';
import { PORT_MS } from './limits.js';
import { reviveError, serialisedErrorSchema } from '../../../base/serialised-error.js';
import { ignoreDisconnect } from '../../../base/expected-errors.js';

/**
 * A new host's clock may differ by this much. The stores refuse requests at 15 minutes, so this leaves room for drift.
 */
const SKEW_SECONDS_MAX = 60;
/** A request to join, and its answer. The list of the largest cluster's members is far smaller. */
const ADMISSION_BYTES_MAX = 64 * 1024;
const PREFIX = 'ostraka-invitation-1.';
/** An earlier release refuses this one. It would create the partitions without their encryption and their zones. */
const STRICT_PREFIX = 'ostraka-invitation-2.';
const json = <T>(schema: v.GenericSchema<unknown, T>) => v.pipe(v.string(), v.parseJson(), schema);
const place = { host: v.pipe(v.string(), v.regex(/^[\w.:-]+$/)), port: integer(1, 65_535 - PORT_OFFSETS.etcdPeers) };
const ticket = { expires: integer(0, 2 ** 40), token: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)) };
const invitationSchema = v.object({ cluster: v.string(), ...place, authority: v.string(), ...ticket });
const requestSchema = v.object({ ...place, ...ticket, now: integer(0) });
const grantSchema = v.object({ authorityKey: v.string(), members: v.string() });
const refusalSchema = v.object({
  ...serialisedErrorSchema.entries,
  code: v.picklist(['EACCES', 'EINVAL', 'ENOTCONN']),
});

export type Invitation = v.InferOutput<typeof invitationSchema>;
type Grant = v.InferOutput<typeof grantSchema>;

const inviteHint = (cluster: string): string =>
  `Get a new one on a host of the cluster: ostraka cluster invite ${cluster}`;
const CLOCK_HINT = 'Set the clocks of both machines, best with NTP, and run the command again.';

const tokenOf = (authorityKey: string, expires: number): Buffer =>
  createHmac('sha256', authorityKey).update(`invitation ${expires}`).digest();

/**
 * Returns the text of an invitation, with which another machine can join.
 * @param expires in seconds since 1970
 */
export async function invite(inviter: Host, expires: number): Promise<string> {
  const { cluster, host, port, files } = inviter;
  const { encrypted = false, hosts = [] } = (await knownHosts(inviter)) ?? {};
  const prefix = encrypted || hosts.some(({ zone }) => zone !== undefined) ? STRICT_PREFIX : PREFIX;
  const authorityKey = await readFile(files.authorityKey, 'utf8');
  const token = tokenOf(authorityKey, expires).toString('hex');
  const authority = await readFile(files.authority, 'utf8');
  const invitation: Invitation = { cluster, host, port, authority, expires, token };
  return prefix + Buffer.from(JSON.stringify(invitation)).toString('base64url');
}

/** Decodes an invitation, and checks that it is for this cluster. @throws OperatingError EINVAL */
export function parseInvitation(text: string, cluster: string): Invitation {
  const encoded = text.startsWith(PREFIX) || text.startsWith(STRICT_PREFIX) ? text.slice(PREFIX.length) : '';
  const parsed = v.safeParse(json(invitationSchema), Buffer.from(encoded, 'base64url').toString());
  if (!parsed.success) {
    refuse('EINVAL', 'the invitation is wrong: this is none, or only a part of one', inviteHint(cluster));
  }
  if (parsed.output.cluster !== cluster) {
    refuse('EINVAL', `the invitation is wrong: it is for cluster "${parsed.output.cluster}"`, inviteHint(cluster));
  }
  return parsed.output;
}

/**
 * Checks that this machine can reach the ports of a host.
 * @param listening the services that must accept a connection; for the others, a refusal shows that no firewall drops
 * the packets
 * @throws OperatingError ENOTCONN that names the closed ports
 */
export async function checkPorts(
  target: HostAddress,
  from: string,
  listening: readonly HostServiceName[],
  services = SERVICES,
): Promise<void> {
  const codes = await Promise.all(
    services.map((service) => tryPort(target.host, servicePort(target, service), PORT_MS)),
  );
  if (codes.some((code) => code === 'ENOTFOUND' || code === 'EAI_AGAIN')) {
    refuse(
      'ENOTCONN',
      `the name ${target.host} is unknown to ${from}`,
      'Every host must resolve the names of all others.',
    );
  }

  const closed = services.filter((service, at) => {
    const failure = codes[at];
    return failure === 'ECONNREFUSED' ? listening.includes(service) : failure !== undefined;
  });
  if (closed.length === 0) return;
  const ports = closed.map((service) => servicePort(target, service)).join(', ');
  const subject = closed.length === 1 ? `port ${ports} of ${target.host} is` : `ports ${ports} of ${target.host} are`;
  const lastPort = servicePort(target, 'etcdPeers');
  refuse(
    'ENOTCONN',
    `${subject} closed to ${from}`,
    `Check that the host runs, and open the TCP ports ${target.port} to ${lastPort} between all hosts.`,
  );
}

function isSignedBy(authorityKey: string, { expires, token }: Pick<Invitation, 'expires' | 'token'>): boolean {
  return timingSafeEqual(tokenOf(authorityKey, expires), Buffer.from(token, 'hex'));
}

async function admit({ cluster, name, files }: Host, request: IncomingMessage): Promise<Grant> {
  const body = await readBody(request, ADMISSION_BYTES_MAX);
  const parsed = v.safeParse(json(requestSchema), body.toString());
  const authorityKey = await readFile(files.authorityKey, 'utf8');
  if (!parsed.success || !isSignedBy(authorityKey, parsed.output)) {
    refuse('EACCES', `the invitation is wrong: cluster "${cluster}" has not issued it`, inviteHint(cluster));
  }

  const { expires, now } = parsed.output;
  const { seconds } = systemClock.now();
  if (seconds > expires) {
    refuse('EACCES', `the invitation expired at ${formatMoment(expires * 1000)}`, inviteHint(cluster));
  }

  const skew = Math.abs(now - seconds);
  if (skew > SKEW_SECONDS_MAX) {
    const direction = now > seconds ? 'ahead of' : 'behind';
    refuse('EINVAL', `the new host's clock is ${formatDuration(skew)} ${direction} that of "${name}"`, CLOCK_HINT);
  }

  await checkPorts(parsed.output, `host "${name}"`, SERVICES);
  return { authorityKey, members: await readFile(files.members, 'utf8') };
}

export const readHostKeyPair = async ({ files }: Host): Promise<{ cert: Buffer; key: Buffer }> => ({
  cert: await readFile(files.cert),
  key: await readFile(files.key),
});

/** Starts the server at which invited machines present their invitations. */
export async function serveAdmission(host: Host, log: Log): Promise<Server> {
  const server = createServer(await readHostKeyPair(host), (request, response) => {
    const from = request.socket.remoteAddress ?? 'an unknown address';
    void admit(host, request).then(
      (grant) => {
        log('info', `an invitation was accepted from ${from}`);
        response.end(JSON.stringify(grant));
      },
      (thrown: unknown) => {
        const { code, message, hint } = asOperatingError(thrown);
        log('warn', `a request to join from ${from} was refused: ${message}`);
        const sentCode = code === 'EACCES' || code === 'ENOTCONN' ? code : 'EINVAL';
        response.writeHead(403).end(JSON.stringify({ code: sentCode, message, hint }));
      },
    );
  });

  await once(server.listen(servicePort(host, 'admission'), host.bind), 'listening');
  return server.on('error', ignoreDisconnect);
}

/** Tells the operator why the request to join has got no answer. */
function refuseUnanswered(invitation: Invitation, { code, subcode, message }: OperatingError): never {
  const { cluster } = invitation;
  if (subcode === SUBCODES.outsideValidity) {
    refuse('EINVAL', `this machine's clock is more than a day away from that of ${invitation.host}`, CLOCK_HINT);
  }
  if (code === 'EPROTO') {
    refuse(
      'EACCES',
      `the invitation is wrong: ${invitation.host} is no host of the cluster that has issued it`,
      inviteHint(cluster),
    );
  }
  return refuse('ENOTCONN', `${invitation.host} has not answered the request to join: ${message}`);
}

/**
 * Presents an invitation to the host that has made it, and returns what that host grants. The token is sent only to a
 * server that has a certificate from the invitation's authority. The caller listens on all its ports.
 */
export async function requestAdmission(invitation: Invitation, { host, port }: HostAddress): Promise<Grant> {
  const { authority, expires, token } = invitation;
  await checkPorts(invitation, 'this machine', ['admission'], ['admission']);

  const client = new HttpClient(new URL(serviceUrl(invitation, 'admission')), { ca: authority });
  const body = JSON.stringify({ host, port, expires, token, now: systemClock.now().seconds });
  let text: string;
  try {
    const response = await client.send({ method: 'POST', body, limitMs: 6 * PORT_MS });
    const content = await readBody(response, ADMISSION_BYTES_MAX);
    text = content.toString();
  } catch (thrown) {
    refuseUnanswered(invitation, asOperatingError(thrown));
  } finally {
    client.close();
  }

  const answer = v.safeParse(json(v.union([grantSchema, refusalSchema])), text);
  if (!answer.success) refuse('ENOTCONN', `${invitation.host} has given an answer that this release does not know`);
  if ('code' in answer.output) throw reviveError(answer.output);
  return answer.output;
}
