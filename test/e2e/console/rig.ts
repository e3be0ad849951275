/**
 * Drives the console of a real pool in Chromium. A page fails its test if it throws, violates the content security
 * policy, or sends a request to another host. If OSTRAKA_SCREENSHOTS names a folder, `screenshots` writes pictures
 * there.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core';
import type { Test } from 'tap';
import type { TestPool } from '../../support/pool.js';
import type { Credentials } from '../../support/s3-pool.js';

const CHROMIUM_FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
];
/** A loaded machine needs this long for a step that usually takes a second. */
const STEP_LIMIT_MS = 60_000;
const WIDE = { width: 1360, height: 900 };
const NARROW = { width: 390, height: 800 };
const THEMES = ['light', 'dark'] as const;

const chromiumPath = (process.env.PATH ?? '')
  .split(delimiter)
  .map((folder) => join(folder, 'chromium'))
  .find((path) => existsSync(path));

/** The options of a test that needs the browser. */
export const needsChromium = { skip: chromiumPath === undefined && 'chromium is not installed' };

async function launch(t: Test): Promise<Browser> {
  const browser = await chromium.launch({ executablePath: chromiumPath, args: CHROMIUM_FLAGS });
  t.teardown(() => browser.close());
  return browser;
}

async function watchedPage(t: Test, browser: Browser, options: BrowserContextOptions): Promise<Page> {
  const context = await browser.newContext({ viewport: WIDE, locale: 'en-GB', reducedMotion: 'reduce', ...options });
  t.teardown(() => context.close());
  context.setDefaultTimeout(STEP_LIMIT_MS);
  context.on('weberror', (error) => t.fail(`the page threw: ${error.error().stack ?? error.error().message}`));
  context.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) t.fail(message.text());
  });
  const page = await context.newPage();
  let ownHost: string | undefined;
  page.on('request', (request) => {
    const { protocol, host } = new URL(request.url());
    if (!protocol.startsWith('http')) return;
    if (request.isNavigationRequest() && request.frame() === page.mainFrame()) ownHost = host;
    else if (host !== ownHost) t.fail(`the page asked another host: ${request.url()}`);
  });
  return page;
}

/** Returns a blank page in a browser of its own, for a test that has no `TestPool`. */
export async function openBrowser(t: Test, options: BrowserContextOptions = {}): Promise<Page> {
  return watchedPage(t, await launch(t), options);
}

export class ConsoleRig {
  private constructor(
    readonly pool: TestPool,
    readonly browser: Browser,
  ) {}

  /** Enables the console of a pool that is mounted or served, and starts the browser. */
  static async create(t: Test, pool: TestPool): Promise<ConsoleRig> {
    const [browser] = await Promise.all([
      launch(t),
      pool.ostraka(['console', 'enable', pool.name, '--listen', '127.0.0.1:0']),
    ]);
    return new ConsoleRig(pool, browser);
  }

  /** Returns a new one-time link. */
  async link(): Promise<string> {
    return ((await this.pool.json(['console', 'login', this.pool.name])) as { url: string }).url;
  }

  /** Opens a blank page without cookies, which closes when `t` ends. */
  newPage(t: Test, options: BrowserContextOptions = {}): Promise<Page> {
    return watchedPage(t, this.browser, options);
  }

  /** Returns a page on which the operator is signed in. */
  async operator(t: Test, options?: BrowserContextOptions): Promise<Page> {
    const [page, link] = await Promise.all([this.newPage(t, options), this.link()]);
    await page.goto(link);
    await signedIn(page);
    return page;
  }

  /** Returns a page on which an S3 user is signed in. */
  async user(t: Test, credentials: Credentials): Promise<Page> {
    const [page, link] = await Promise.all([this.newPage(t), this.link()]);
    await page.goto(new URL(link).origin);
    await submitKey(page, credentials);
    await signedIn(page);
    return page;
  }
}

export async function submitKey(page: Page, { accessKeyId, secretAccessKey }: Credentials): Promise<void> {
  await page.getByLabel('Access key').fill(accessKeyId);
  await page.getByLabel('Secret key').fill(secretAccessKey);
  await page.getByRole('button', { name: 'Sign in' }).click();
}

export function signedIn(page: Page): Promise<void> {
  return page.getByRole('navigation', { name: 'Pages' }).waitFor();
}

/** Goes to a route, such as `#/disks`, without loading the page again. */
export async function visit(page: Page, fragment: string): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(fragment)}`);
}

const AXE_RUN = `axe.run({ resultTypes: ['violations'] }).then(({ violations }) => violations
  .filter(({ impact }) => impact === 'serious' || impact === 'critical')
  .flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => id + ': ' + html.slice(0, 200) + ' ' + failureSummary)))`;

/** Asserts that axe-core has no serious or critical finding on the page, in either theme. */
export async function checkAccessibility(t: Test, page: Page, name: string): Promise<void> {
  if ((await page.evaluate('typeof axe')) === 'undefined') {
    await page.evaluate(await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8'));
  }
  for (const colorScheme of THEMES) {
    await page.emulateMedia({ colorScheme });
    t.same(await page.evaluate(AXE_RUN), [], `${name} is accessible in the ${colorScheme} theme`);
  }
  await page.emulateMedia({ colorScheme: 'light' });
}

/** Writes NAME-wide-light.png and its narrow and dark variants. Does nothing unless OSTRAKA_SCREENSHOTS is set. */
export async function screenshots(page: Page, name: string): Promise<void> {
  const folder = process.env.OSTRAKA_SCREENSHOTS;
  if (folder === undefined) return;
  for (const [width, size] of Object.entries({ narrow: NARROW, wide: WIDE })) {
    await page.setViewportSize(size);
    for (const colorScheme of THEMES) {
      await page.emulateMedia({ colorScheme });
      await page.evaluate('new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))');
      await page.screenshot({ path: join(folder, `${name}-${width}-${colorScheme}.png`), fullPage: true });
    }
  }
  await page.emulateMedia({ colorScheme: 'light' });
}
