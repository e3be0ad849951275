/** Starts downloads that no visible link stands for. */

/** Downloads a URL as a file. Without a name, the server chooses it. */
export function saveUrl(url: string, name = ''): void {
  Object.assign(document.createElement('a'), { href: url, download: name }).click();
}

/**
 * Downloads a text as a file. A browser keeps the URL of a download in its history. That of a blob does not contain the
 * text, which may be a secret.
 */
export function saveText(name: string, text: string): void {
  saveUrl(URL.createObjectURL(new Blob([text], { type: 'application/octet-stream' })), name);
}
