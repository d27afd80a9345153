// Checks a console view with axe and at phone width. Set NARU_PICTURES=DIR to save screenshots for manual review.

import { expect } from 'bun:test'
import type { Page } from 'playwright-core'
import { join } from 'node:path'

export const DESKTOP_VIEWPORT = { width: 1280, height: 800 }
export const PHONE_VIEWPORT = { width: 360, height: 740 }

/**
 * Asserts that the page has no axe violations and no horizontal overflow, in dark mode at phone size and in light mode
 * at desktop size. The page must have loaded axe.
 */
export async function expectAccessibleLayout(page: Page, name: string): Promise<void> {
  const folder = process.env['NARU_PICTURES']
  for (const viewport of [PHONE_VIEWPORT, DESKTOP_VIEWPORT]) {
    await page.setViewportSize(viewport)
    await page.emulateMedia({ colorScheme: viewport === PHONE_VIEWPORT ? 'dark' : 'light' })
    if (folder !== undefined) await page.screenshot({ path: join(folder, `${name}-${viewport.width}.png`) })
    const found = await page.evaluate<string[]>(`axe.run({ resultTypes: ['violations'] }).then(({ violations }) =>
      violations.flatMap(({ nodes }) => nodes.map((node) => node.html + node.failureSummary)))`)
    const wide = await page.evaluate<number>(
      "[...document.querySelectorAll('html, main, dialog')].filter((one) => one.scrollWidth > one.clientWidth).length",
    )
    expect({ name, viewport, found, wide }).toEqual({ name, viewport, found: [], wide: 0 })
  }
}
