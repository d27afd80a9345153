// The console says that no topic exists only if the broker has just said so.

import { expect } from 'bun:test'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { test } = suiteRequiring('chromium')

test('an earlier response without topics is not shown while the list loads', async () => {
  const data = createScratchFolder('console-empty')
  const [broker, browser] = await Promise.all([BrokerProcess.start({ data: data.folder }), startChromium()])
  try {
    const page = await browser.newPage()
    page.setDefaultTimeout(90_000)
    const claim = page.getByRole('heading', { name: 'No topics yet' })
    const open = (route: string) => page.goto(`${broker.url}/#/${route}`)
    /** Counts the claims while the response for the list is withheld. */
    const countClaims = async (act: () => Promise<unknown>): Promise<number> => {
      const requested = Promise.withResolvers<void>()
      await page.route(/v1\/topics\?stats=true&limit=500/, () => requested.resolve())
      await Promise.all([act(), requested.promise])
      const count = await claim.count()
      await page.unrouteAll()
      return count
    }
    await open('topics')
    await claim.waitFor()
    await open('schedules')
    await claim.waitFor({ state: 'detached' })
    await broker.call('PUT', '/v1/queues/mail')
    const revisited = await countClaims(() => open('topics'))

    await open('topics?q=nothing')
    await page.reload()
    await page.getByText('No names contain').waitFor()
    const unfiltered = await countClaims(() => page.getByLabel('Filter topics by name').fill(''))
    expect({ revisited, unfiltered }).toEqual({ revisited: 0, unfiltered: 0 })
  } finally {
    await browser.close()
    await broker.kill()
    data.remove()
  }
}, 120_000)
