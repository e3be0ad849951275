/**
 * Holds the bundled browser application in memory, so that an upgrade cannot mix the files of two versions, and writes
 * its two pages.
 */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { extname, join } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { asOperatingError } from '../../base/errors.js';
import { packageRoot } from '../../base/package-root.js';
import type { S3Response } from '../s3/api/exchange.js';
import { bytesResponse } from './responses.js';

const TYPES: Readonly<Record<string, string>> = {
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
};
const HTML = 'text/html; charset=utf-8';
const POLICY = "default-src 'none'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const ICON =
  "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 32 32'%3E" +
  "%3Ccircle cx='16' cy='16' r='11' fill='none' stroke='%23c2542d' stroke-width='7' stroke-dasharray='9.5 2'/%3E%3C/svg%3E";

interface Asset {
  readonly type: string;
  readonly plain: Buffer;
  readonly compressed: Buffer;
  readonly headers: Readonly<Record<string, string>>;
}

async function asset(type: string, text: string, headers: Asset['headers'] = {}): Promise<Asset> {
  const plain = Buffer.from(text);
  return { type, plain, compressed: await promisify(gzip)(plain), headers };
}

function page(head: string, sources: string): Promise<Asset> {
  const html =
    '<!doctype html><html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">' +
    `<meta name="color-scheme" content="light dark"><title>Ostraka</title><link rel="icon" href="${ICON}">${head}</head>` +
    '<body><div id="app"></div><noscript>The console needs JavaScript.</noscript></body></html>';
  return asset(HTML, html, {
    'content-security-policy': `${POLICY}; ${sources}`,
    'cross-origin-opener-policy': 'same-origin',
  });
}

const hashSource = (text: string): string => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

async function readBundle(): Promise<Map<string, string>> {
  const folder = join(packageRoot, 'dist', 'web');
  const files = new Map<string, string>();
  try {
    for (const name of await readdir(folder)) files.set(name, await readFile(join(folder, name), 'utf8'));
  } catch (error) {
    throw asOperatingError(error, {
      path: folder,
      hint: "The console's files are missing. Install or build Ostraka again.",
    });
  }
  return files;
}

export class Assets {
  private constructor(
    private readonly byPath: ReadonlyMap<string, Asset>,
    private readonly signIn: Asset,
  ) {}

  /** @throws OperatingError if the application was not built */
  static async load(): Promise<Assets> {
    const files = await readBundle();
    const byPath = new Map<string, Asset>();
    for (const [name, text] of files) {
      byPath.set(`/assets/${name}`, await asset(TYPES[extname(name)] ?? 'text/plain', text));
    }
    const linked = '<link rel="stylesheet" href="/assets/app.css"><script type="module" src="/assets/app.js"></script>';
    byPath.set('/', await page(linked, "script-src 'self'; style-src 'self'; img-src 'self' data:; media-src 'self'"));
    // esbuild escapes the closing tags in both.
    const script = files.get('sign-in.js') ?? '';
    const style = files.get('sign-in.css') ?? '';
    const inlined = `<style>${style}</style><script type="module">${script}</script>`;
    return new Assets(
      byPath,
      await page(inlined, `script-src ${hashSource(script)}; style-src ${hashSource(style)}; img-src data:`),
    );
  }

  /** Returns a file of the application, or undefined. */
  file(path: string, headers: ReadonlyMap<string, string>): S3Response | undefined {
    const found = this.byPath.get(path);
    return found && responseOf(200, found, headers);
  }

  signInPage(headers: ReadonlyMap<string, string>): S3Response {
    return responseOf(401, this.signIn, headers);
  }
}

function responseOf(
  status: number,
  { type, plain, compressed, headers }: Asset,
  request: ReadonlyMap<string, string>,
): S3Response {
  const compresses = /\bgzip\b(?!;\s*q=0(\.0*)?(,|$))/.test(request.get('accept-encoding') ?? '');
  return bytesResponse(status, type, compresses ? compressed : plain, {
    ...headers,
    'content-encoding': compresses ? 'gzip' : undefined,
  });
}
