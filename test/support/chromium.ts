// Launches a locally installed Chromium or Chrome and never downloads one. `scripts/test` installs the Debian package
// if it has permission.

import { type Browser, chromium } from 'playwright-core'

const BROWSER_EXECUTABLE_NAMES = ['chromium', 'chromium-browser', 'google-chrome-stable', 'google-chrome']

/**
 * Starts a headless browser with a temporary profile that is deleted when the browser closes. `more` lists additional
 * command-line flags.
 */
export async function startChromium(more: readonly string[] = []): Promise<Browser> {
  const executablePath =
    process.env['CHROMIUM'] ?? BROWSER_EXECUTABLE_NAMES.map((name) => Bun.which(name)).find((path) => path !== null)
  if (executablePath === undefined) {
    throw new Error(
      `no browser here (${BROWSER_EXECUTABLE_NAMES.join(', ')}): install one (Debian: apt-get install chromium), or name it in CHROMIUM`,
    )
  }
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
