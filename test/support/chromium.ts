// Launches a locally installed Chromium or Chrome and never downloads one. `scripts/test` installs the Debian package
// if it has permission.

import { type Browser, chromium } from 'playwright-core'
import { findChromium } from './host.ts'

/**
 * Starts a headless browser with a temporary profile that is deleted when the browser closes. `more` lists additional
 * command-line flags.
 */
export async function startChromium(more: readonly string[] = []): Promise<Browser> {
  const executablePath = findChromium()
  if (executablePath === null) throw new Error('Chromium is not installed. Install it, or set CHROMIUM to its path.')
  return chromium.launch({
    executablePath,
    headless: true,
    args: [
      '--no-sandbox',
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-dev-shm-usage',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
      ...more,
    ],
  })
}
