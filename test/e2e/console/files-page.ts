/** Finds and uses the parts of the Files page. */
import { readFile } from 'node:fs/promises';
import type { Locator, Page } from 'playwright-core';

export const button = (parent: Page | Locator, name: string): Locator =>
  parent.getByRole('button', { name, exact: true });
export const dialog = (page: Page): Locator => page.getByRole('dialog').last();
export const entry = (page: Page, name: string): Locator =>
  page.getByRole('table', { name: 'Files' }).getByText(name, { exact: true });

/** Drags files and folders from the machine onto the page, as the desktop does. */
export async function drop(page: Page, files: string[]): Promise<void> {
  await button(page, 'Upload').waitFor();
  const devTools = await page.context().newCDPSession(page);
  const drag = { x: 600, y: 400, data: { items: [], files, dragOperationsMask: 1 } };
  for (const type of ['dragEnter', 'dragOver', 'drop'] as const) {
    await devTools.send('Input.dispatchDragEvent', { type, ...drag });
  }
}

export async function download(page: Page, link: Locator): Promise<Buffer> {
  const [saved] = await Promise.all([page.waitForEvent('download'), link.click()]);
  return readFile(await saved.path());
}

export async function choose(page: Page, name: string, action: string): Promise<void> {
  await button(page, `Actions for ${name}`).click();
  await button(page, action).click();
}

/** Fills in the fields of the topmost dialog, by their labels, and presses its button. */
export async function submit(page: Page, fields: Record<string, string>, label: string): Promise<void> {
  for (const [name, value] of Object.entries(fields)) {
    const control = dialog(page).getByLabel(name, { exact: true });
    const isSelect = await control.evaluate((element: { localName: string }) => element.localName === 'select');
    await (isSelect ? control.selectOption(value) : control.fill(value));
  }
  await button(dialog(page), label).last().click();
}

export const row = (page: Page, hasText: RegExp): Locator => page.getByRole('row').filter({ hasText });
