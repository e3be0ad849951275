/** Collects the files and folders that the user drops on the page. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { QUEUED_MAX, type QueuedUpload } from './upload-queue.js';

/** A file that the user has chosen for an upload, with its path. */
export type Chosen = Pick<QueuedUpload, 'path' | 'file'>;

async function collect(entry: FileSystemEntry, above: readonly string[], found: Chosen[]): Promise<void> {
  const path = [...above, entry.name];
  if (entry.isFile) {
    found.push({
      path,
      file: await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject)),
    });
    return;
  }
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  const before = found.length;
  // The queue refuses a longer list, so the rest need not be read.
  while (found.length <= QUEUED_MAX) {
    const batch = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (batch.length === 0) break;
    for (const child of batch) await collect(child, path, found);
  }
  if (found.length === before) found.push({ path, file: undefined });
}

async function droppedFiles(transfer: DataTransfer): Promise<Chosen[]> {
  // The browser empties the transfer when the event's handler returns.
  const items = Array.from(transfer.items, (item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  const found: Chosen[] = [];
  for (const { entry, file } of items) {
    if (entry?.isDirectory === true) await collect(entry, [], found);
    else if (file !== null) found.push({ path: [file.name], file });
  }
  return found;
}

/**
 * Returns true while files are dragged over the window. Without `onDrop` they are refused, which keeps the browser from
 * opening them.
 */
export function useDrop(onDrop: ((files: Promise<Chosen[]>) => void) | undefined): boolean {
  const [isOver, setOver] = useState(false);
  const handler = useRef(onDrop);
  handler.current = onDrop;
  useEffect(() => {
    const controller = new AbortController();
    let depth = 0;
    const listen = (type: 'dragenter' | 'dragover' | 'dragleave' | 'drop', act: (transfer: DataTransfer) => void) => {
      const listener = (event: DragEvent) => {
        if (event.dataTransfer?.types.includes('Files') !== true) return;
        event.preventDefault();
        act(event.dataTransfer);
        setOver(depth > 0);
      };
      window.addEventListener(type, listener, { signal: controller.signal });
    };
    listen('dragenter', () => depth++);
    listen('dragleave', () => (depth = Math.max(0, depth - 1)));
    listen('dragover', (transfer) => (transfer.dropEffect = handler.current === undefined ? 'none' : 'copy'));
    listen('drop', (transfer) => {
      depth = 0;
      handler.current?.(droppedFiles(transfer));
    });
    return () => controller.abort();
  }, []);
  return isOver && onDrop !== undefined;
}
