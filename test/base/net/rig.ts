/** Servers and a proxy on the loopback interface. Only the proxy knows the name HOST. */
import { execFile } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { request, type Server } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import { connect, isIP, isIPv6, type AddressInfo } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import tls from 'node:tls';
import { promisify } from 'node:util';
import type { Test } from 'tap';

export const HOST = 'server.invalid';
export const LOGIN = 'ann:p%40ss';

/** Clears the machine's settings, and keeps a client that ignores the proxy from asking a name server. */
export function isolate(): void {
  for (const name of Object.keys(process.env)) {
    if (/_proxy$|^(AWS|SSL|GRPC)_/i.test(name)) Reflect.deleteProperty(process.env, name);
  }
  process.env.AWS_EC2_METADATA_DISABLED = 'true';
  const real = dns.lookup;
  const lookup = (host: string, ...rest: ((error: Error) => void)[]): unknown =>
    isIP(host) !== 0
      ? Reflect.apply(real, dns, [host, ...rest])
      : setImmediate(() => rest.at(-1)?.(new Error('no such name')));
  Object.assign(dns, { lookup });
}

const hasIPv6 = networkInterfaces().lo?.some(({ address }) => address === '::1') === true;
export const lacksIPv6 = !hasIPv6 && 'the kernel has no IPv6 on the loopback interface';

/** Gives this Node the fault of Debian 13's, which takes an IPv6 address for an empty name (nodejs/node#64144). */
export function breakIPv6Check(): void {
  const real = tls.checkServerIdentity;
  tls.checkServerIdentity = (host, certificate) => real(isIPv6(host) ? '' : host, certificate);
  syncBuiltinESMExports();
}

/** Returns a certificate that is its own authority. */
export async function certificate(folder: string, name: string, names = `DNS:${HOST},IP:127.0.0.1,IP:::1`) {
  const file = join(folder, name);
  const keyFile = join(folder, `${name}.key`);
  const words = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -addext subjectAltName=${names}`;
  await promisify(execFile)('openssl', [...words.split(' '), '-out', file, '-keyout', keyFile]);
  return { file, keyFile, cert: await readFile(file, 'utf8'), key: await readFile(keyFile, 'utf8') };
}

export async function listen(t: Test, server: Server, host = '127.0.0.1'): Promise<number> {
  await once(server.listen(0, host), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

/** Makes the server a proxy that demands LOGIN, and takes every host for this machine. */
export function asProxy(server: Server): Server {
  const login = `Basic ${btoa(decodeURIComponent(LOGIN))}`;
  server.on('request', (asked, answer) => {
    const { 'proxy-authorization': given, ...headers } = asked.headers;
    if (given !== login) return void answer.writeHead(407).end();
    const sent = request(asked.url ?? '', { hostname: '127.0.0.1', method: asked.method, headers });
    asked.pipe(sent).on('response', (got) => got.pipe(answer.writeHead(got.statusCode ?? 0, got.headers)));
  });
  return server.on('connect', ({ url = '', headers }, socket) => {
    if (headers['proxy-authorization'] !== login) return void socket.end('HTTP/1.1 407 No\r\n\r\n');
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, connect(Number(url.split(':').at(-1)), '127.0.0.1'), socket, () => undefined);
  });
}
