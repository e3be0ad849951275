/**
 * Opens and keeps the connections of all outgoing HTTP. A proxy gets plain requests with their whole URL, and opens a
 * tunnel for TLS.
 */
import { Buffer } from 'node:buffer';
import { Agent as HttpAgent, request, type ClientRequest, type RequestOptions } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { connect, isIPv6, type OnReadOpts, type Socket, type TcpNetConnectOpts } from 'node:net';
import { unescape } from 'node:querystring';
import { connect as connectTls, type SecureContext } from 'node:tls';
import { limitWait, systemClock } from '../async/clock.js';
import { asOperatingError } from '../errors.js';
import { ADDRESS_ATTEMPT_MS, CONNECT_MS, IDLE_CONNECTION_MS } from './limits.js';
import { chooseProxy, withoutBrackets } from './proxies.js';
import { serverIdentityOptions, createTrustContext } from './trust.js';

type Place = TcpNetConnectOpts & {
  readonly host: string;
  readonly proxy?: URL | undefined;
  readonly socketPath?: string;
};

/** The methods of an agent that Node calls, and that its types lack. */
interface Hooks {
  addRequest: (
    sent: ClientRequest & { outputData: { data: string }[]; onSocket(socket: undefined, error: Error): void },
    place: Place,
  ) => void;
  createConnection: (place: Place, done?: (error: Error | null, socket?: Socket) => void) => Socket | undefined;
}

export type Agents = Record<'httpAgent' | 'httpsAgent', HttpAgent>;

export interface AgentOptions {
  /** The only authorities that a server is checked against, in PEM. */
  readonly ca?: string | undefined;
  readonly onread?: OnReadOpts;
  /** Replaces IDLE_CONNECTION_MS for a server that is known to wait longer. */
  readonly idleMs?: number | undefined;
}

const authorityOf = ({ host, port }: Place): string => `${isIPv6(host) ? `[${host}]` : host}:${port}`;

function basicLogin({ username, password }: URL): string | undefined {
  return username + password === ''
    ? undefined
    : `Basic ${Buffer.from(unescape(`${username}:${password}`)).toString('base64')}`;
}

/**
 * The failure of a proxy to open a tunnel. It has a code as a socket's error does, so that each client treats it as a
 * server that is out of reach.
 */
export class ProxyFailure extends Error {
  readonly code = 'ECONNREFUSED';
}

function connectToProxy({ protocol, hostname, port }: URL): Socket {
  const host = withoutBrackets(hostname);
  const isSecure = protocol === 'https:';
  const place = {
    host,
    port: Number(port || (isSecure ? 443 : 80)),
    autoSelectFamilyAttemptTimeout: ADDRESS_ATTEMPT_MS,
  };
  return (
    isSecure
      ? connectTls({ ...place, ...serverIdentityOptions(host), secureContext: createTrustContext() })
      : connect(place)
  ).setNoDelay();
}

/**
 * Lets an invalid proxy fail the request as a connection does. If it were thrown, the AWS SDK would leave its timers
 * running.
 */
function reporting(add: Hooks['addRequest']): Hooks['addRequest'] {
  return (sent, place) => {
    try {
      add(sent, place);
    } catch (thrown) {
      sent.onSocket(undefined, asOperatingError(thrown));
    }
  };
}

function forwardPlain(agent: Hooks): void {
  const add = agent.addRequest.bind(agent);
  agent.createConnection = (place) => (place.proxy ? connectToProxy(place.proxy) : connect(place));
  agent.addRequest = reporting((sent, place) => {
    const origin = `http://${authorityOf(place).replace(/:80$/, '')}`;
    const proxy = place.socketPath === undefined ? chooseProxy(origin) : undefined;
    if (proxy === undefined) return add(sent, place);
    const login = basicLogin(proxy);
    const head = sent.outputData[0];
    sent.path = origin + sent.path;
    // Node has already queued the head of a request that expects "100 Continue".
    const start = `${sent.method} ${sent.path} HTTP/1.1${login ? `\r\nProxy-Authorization: ${login}` : ''}`;
    if (head) head.data = start + head.data.slice(head.data.indexOf('\r\n'));
    else if (login) sent.setHeader('Proxy-Authorization', login);
    add(sent, { ...place, proxy });
  });
}

function openTunnel(proxy: URL, path: string, opening: Set<ClientRequest>): Promise<Socket> {
  const login = basicLogin(proxy);
  const options: RequestOptions = {
    method: 'CONNECT',
    path,
    headers: { host: path, ...(login && { 'proxy-authorization': login }) },
  };
  const sent = request({ ...options, createConnection: () => connectToProxy(proxy) }).end();
  const cancel = limitWait(systemClock, CONNECT_MS, () => sent.destroy(new Error('it did not answer in time')));
  opening.add(sent);
  return new Promise<Socket>((resolve, reject) => {
    const fail = (reason = ''): void => reject(new ProxyFailure(`the proxy ${proxy.host} opened no tunnel: ${reason}`));
    sent.on('error', ({ message, code }: NodeJS.ErrnoException) => fail(message || code));
    sent.on('connect', ({ statusCode = 0 }, socket) => {
      if (statusCode >= 200 && statusCode < 300) return resolve(socket);
      socket.destroy();
      fail(`it answered with HTTP status ${statusCode}`);
    });
  }).finally(() => {
    cancel();
    opening.delete(sent);
  });
}

function tunnelSecure(agent: Hooks & Pick<HttpAgent, 'destroy'>, ca: string | undefined): void {
  const add = agent.addRequest.bind(agent);
  const secure = agent.createConnection.bind(agent);
  const destroy = agent.destroy.bind(agent);
  const opening = new Set<ClientRequest>();
  let trust: SecureContext | undefined;
  agent.addRequest = reporting((sent, place) =>
    add(sent, { ...place, proxy: chooseProxy(`https://${authorityOf(place)}`) }),
  );
  agent.createConnection = (place, done) => {
    const options = {
      ...place,
      ...serverIdentityOptions(place.host),
      secureContext: (trust ??= createTrustContext({ ca })),
    };
    if (place.proxy === undefined) return secure(options);
    openTunnel(place.proxy, authorityOf(place), opening)
      .then((socket) => done?.(null, secure(Object.assign(options, { socket }))))
      .catch((thrown: unknown) => done?.(thrown instanceof ProxyFailure ? thrown : asOperatingError(thrown)));
    return undefined;
  };
  agent.destroy = () => {
    for (const sent of opening) sent.destroy();
    destroy();
  };
}

/**
 * Creates the keep-alive agents for HTTP and HTTPS, which use a proxy where one applies. The AWS SDK's credential
 * providers take the result as their `requestHandler`. Idle connections do not keep the process alive.
 */
export function createAgents({ ca, onread, idleMs = IDLE_CONNECTION_MS }: AgentOptions = {}): Agents {
  const options = {
    keepAlive: true,
    timeout: idleMs,
    autoSelectFamilyAttemptTimeout: ADDRESS_ATTEMPT_MS,
    onread,
  };
  const httpAgent = new HttpAgent(options);
  const httpsAgent = new HttpsAgent(options);
  forwardPlain(httpAgent as HttpAgent & Hooks);
  tunnelSecure(httpsAgent as HttpsAgent & Hooks, ca);
  return { httpAgent, httpsAgent };
}
