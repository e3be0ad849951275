/**
 * The process that `Flood` starts. It keeps idle and slow connections to a test's own S3 server on the loopback
 * address, and sends it requests with bad signatures. It ends when its parent does, and in any case after a fixed time
 * or number of connections.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { FloodCounts, FloodPlan } from './flood.js';

const LIFE_MS = 600_000;
const CONNECTIONS_MAX = 2_000_000;
const TRICKLE_MS = 4000;
/** The first connections are opened in groups, so that the server's backlog does not overflow. */
const OPENED_AT_A_TIME = 100;
/** Every second connection has the address of the legitimate client. */
const OTHER_ADDRESSES = 50;
/**
 * A busy key's downloads that are not read, uploads that stop, and connections that read a small object again and
 * again.
 */
const BUSY = { downloads: 500, uploads: 256, readers: 256 };

const plan = JSON.parse(process.argv[2] ?? '') as FloodPlan;
const counts: FloodCounts = { opened: 0, answers: {} };

const host = `Host: 127.0.0.1:${plan.port}\r\n`;
const SLOW_STARTS = [
  undefined,
  `GET /flood/key HTTP/1.1\r\n${host}X-Slow: `,
  `POST /flood HTTP/1.1\r\n${host}Content-Type: multipart/form-data; boundary=B\r\nContent-Length: 60000\r\n\r\n--B\r\nX-Slow: `,
  `GET /flood/key HTTP/1.1\r\n${host}X-Slow: ${'x'.repeat(30_000)}`,
];

/** Returns what a connection sends before it trickles. Nearly half send nothing, and one in ten holds much memory. */
function slowStart(number: number): string | undefined {
  const twentieth = Math.floor(number / 2) % 20;
  return SLOW_STARTS[twentieth < 18 ? twentieth % 2 : twentieth - 16];
}

/** The key exists, so the server has to compute the signature. */
function badRequest(): string {
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
  const credential = `Credential=${plan.keyId}/${time.slice(0, 8)}/us-east-1/s3/aws4_request`;
  const signature = `${credential}, SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature=${'0'.repeat(64)}`;
  const headers = `x-amz-date: ${time}\r\nx-amz-content-sha256: UNSIGNED-PAYLOAD\r\nAuthorization: AWS4-HMAC-SHA256 ${signature}\r\n`;
  return `GET /flood/key HTTP/1.1\r\n${host}${headers}\r\n`;
}

/** Opens a connection, and another whenever it closes. Resolves when the first is open or has failed. */
function keepOpen(number: number, use: (socket: Socket) => void, tls = plan.tls): Promise<void> {
  counts.opened++;
  if (counts.opened > CONNECTIONS_MAX) process.exit(1);
  const localAddress = number % 2 === 0 ? '127.0.0.1' : `127.0.1.${1 + (Math.floor(number / 2) % OTHER_ADDRESSES)}`;
  const options = { host: '127.0.0.1', port: plan.port, localAddress };
  const socket = tls ? connectTls({ ...options, rejectUnauthorized: false }) : connect(options);
  socket.on('error', () => undefined).on('close', () => void keepOpen(number, use, tls));
  use(socket.resume());
  return new Promise((resolve) => socket.once('connect', resolve).once('close', resolve));
}

function holdSlowly(number: number): Promise<void> {
  const start = slowStart(number);
  if (start === undefined) return keepOpen(number, () => undefined, false);
  return keepOpen(number, (socket) => {
    socket.write(start);
    const timer = setInterval(() => socket.write('x'), TRICKLE_MS * (0.5 + ((number * 0.618) % 1)));
    socket.on('close', () => clearInterval(timer));
  });
}

/** A third of the senders keep their connection, a third connect for each request, and a third pipeline. */
function sendBadly(number: number): Promise<void> {
  const style = number % 3;
  return keepOpen(number, (socket) => {
    const send = (): boolean => socket.write(badRequest().repeat(style === 2 ? 50 : 1));
    socket.on('data', (data: Buffer) => {
      const codes = Array.from(data.toString('latin1').matchAll(/<Code>(\w+)/g), ([, code = '']) => code);
      for (const code of codes) counts.answers[code] = (counts.answers[code] ?? 0) + 1;
      if (codes.length === 0) return;
      if (style === 1) socket.destroy();
      else if (!data.includes('Connection: close')) send();
    });
    send();
  });
}

async function keepBusy({ small, large, upload }: NonNullable<FloodPlan['busy']>): Promise<void> {
  const half = Buffer.alloc(4 << 20);
  await openAll(BUSY.downloads, (number) =>
    keepOpen(number, (socket) => socket.pause().write(`GET ${large} HTTP/1.1\r\n${host}\r\n`)),
  );
  await openAll(BUSY.uploads, (number) =>
    keepOpen(number, (socket) => {
      socket.write(`PUT ${upload} HTTP/1.1\r\n${host}Content-Length: ${2 * half.length}\r\n\r\n`);
      socket.write(half.subarray(1));
    }),
  );
  await openAll(BUSY.readers, (number) =>
    keepOpen(number, (socket) => {
      const send = (): boolean => socket.write(`GET ${small} HTTP/1.1\r\n${host}\r\n`);
      socket.on('data', (data: Buffer) => {
        const status = /^HTTP\/1.1 (\d+)/.exec(data.toString('latin1', 0, 12))?.[1];
        if (status === undefined) return;
        counts.answers[status] = (counts.answers[status] ?? 0) + 1;
        send();
      });
      send();
    }),
  );
}

async function openAll(count: number, open: (number: number) => Promise<void>): Promise<void> {
  for (let first = 0; first < count; first += OPENED_AT_A_TIME) {
    await Promise.all(Array.from({ length: Math.min(OPENED_AT_A_TIME, count - first) }, (_, at) => open(first + at)));
  }
}

setTimeout(() => process.exit(1), LIFE_MS);
process.on('disconnect', () => process.exit(0)).on('message', () => process.send?.(counts));
await openAll(plan.slow, holdSlowly);
await openAll(plan.senders, sendBadly);
if (plan.busy !== undefined) await keepBusy(plan.busy);
process.send?.(counts);
