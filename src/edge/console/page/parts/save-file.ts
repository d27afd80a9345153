// Saves data from the page as a download.

/** Delay before the download's object URL is revoked, by which time the browser has read the file. */
const OBJECT_URL_LIFETIME_MS = 60_000

export function saveFile(name: string, file: Blob): void {
  const href = URL.createObjectURL(file)
  Object.assign(document.createElement('a'), { href, download: name }).click()
  setTimeout(() => URL.revokeObjectURL(href), OBJECT_URL_LIFETIME_MS)
}
