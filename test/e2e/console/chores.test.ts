// Tests that the console acts on exactly what the user has confirmed, understands what people type, and finds jobs.

import { expect } from 'bun:test'
import type { Route } from 'playwright-core'
import { JobQueue } from '../../../src/client/index.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { expectAccessibleLayout } from './accessible-layout.ts'
import { button, ConsoleRig, field, loadAxe } from './console-rig.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

let rig: ConsoleRig

beforeAll(async () => void (rig = await ConsoleRig.start(['--push-allow', '127.0.0.1'])))
afterAll(() => rig?.end())

async function readRecords(topic: string): Promise<Record<string, unknown>[]> {
  return (await rig.broker.call<{ records: never[] }>('GET', `/v1/topics/${topic}/records?from=earliest`)).records
}

test('publishing again after a lost response stores one record', async () => {
  await rig.broker.call('PUT', '/v1/topics/lossy')
  await using page = await rig.open('topics/lossy?publish=1')
  await page.route(
    (url) => url.pathname.endsWith('/lossy/records'),
    (route) => route.fetch().then(() => route.abort()),
    { times: 1 },
  )
  await field(page, 'Value').fill('once')
  await button(page, 'Publish').click()
  await page.getByText('may or may not have been made').waitFor()
  await button(page, 'Publish').click()
  await page.getByText('Published to partition 0, offset 0').waitFor()
  expect(await readRecords('lossy')).toHaveLength(1)
})

test('running a schedule again after a lost response delivers one record, and a later run delivers another', async () => {
  await rig.broker.call('PUT', '/v1/schedules/rerun', { cron: '0 3 29 2 *', topic: 'rerun', record: { value: 1 } })
  await using page = await rig.open('schedules')
  await page.route(
    (url) => url.pathname.endsWith('/rerun/run'),
    (route) => route.fetch().then(() => route.abort()),
    { times: 1 },
  )
  await button(page, 'Run now').click()
  await page.getByText('may or may not have been made').waitFor()
  await button(page, 'Run now').click()
  await button(page, 'Published. Run again').click()
  await rig.broker.call('POST', '/v1/topics/rerun/records?delay=1s', { value: 'last' })
  await waitUntil(async () => (await readRecords('rerun')).some(({ value }) => value === 'last'))
  await waitUntil(async () => (await readRecords('rerun')).length >= 3)
  expect(await readRecords('rerun')).toHaveLength(3)
})

test('"Discard all" leaves the jobs that die while its dialog is open', async () => {
  await rig.failJobs('bound', ['a', 'b', 'c'])
  await using page = await rig.open('queues/bound/bound/dead')
  await button(page, 'Discard all…').click()
  await page.getByText('3 dead jobs', { exact: true }).waitFor()
  await rig.failJobs('bound', ['d', 'e', 'f', 'g', 'h'])
  await field(page, /to confirm/).fill('bound')
  await button(page, 'Discard jobs').click()
  await page.getByText('3 jobs discarded').waitFor()
  expect((await rig.countJobs('bound')).dead).toBe(5)
})

test('a selection of dead jobs outlasts a search that hides it', async () => {
  await rig.failJobs('ticks', ['ann', 'bob', 'eve'])
  await using page = await rig.open('queues/ticks/ticks/dead')
  await field(page, /offset 0$/).check()
  await page.getByPlaceholder('id, reason, key or value').fill('bob')
  await page.keyboard.press('Enter')
  await page.getByText('1 of the selected not listed').waitFor()
  await field(page, /offset 1$/).check()
  await button(page, 'Retry selected (2)').click()
  await page.getByText('2 jobs queued for retry').waitFor()
})

test('a schedule takes a shorthand, a city and JSON, and neither overwrites another nor accepts a misspelled topic', async () => {
  await rig.broker.call('PUT', '/v1/schedules/taken', { every: '1d', topic: 'reports', record: { value: 1 } })
  await using page = await rig.open('schedules', {}, loadAxe)
  await button(page, 'New schedule').click()
  await field(page, 'Name').fill('taken')
  await field(page, /^Interval/).fill('@daily')
  await field(page, 'Time zone').fill('EST')
  await page.getByText('The abbreviation EST is ambiguous').waitFor()
  await field(page, 'Time zone').fill('new york')
  await field(page, /^Topic/).fill('reprots')
  await field(page, 'Record value').fill('{"task":9007199254740993}')
  await button(page, 'Create schedule').click()
  await page.locator('.field', { hasText: 'Schedule taken already exists' }).waitFor()
  await expectAccessibleLayout(page, 'new-schedule')
  await field(page, 'Name').fill(' free ')
  await button(page, 'Create schedule').click()
  await page.getByText('No topic or queue is named reprots').waitFor()
  await field(page, /^Topic/).fill('reports')
  await button(page, 'Create schedule').click()
  await page.getByText('0 0 * * * America/New_York').waitFor()
  expect(await (await fetch(`${rig.broker.url}/v1/schedules/free`)).text()).toContain(
    '"value":{"task":9007199254740993}',
  )
  expect(await rig.broker.call('GET', '/v1/schedules/taken')).toMatchObject({ every: '1d' })
})

test('a shorter retention names both periods and the records that go, and Enter does not accept the warning', async () => {
  await rig.broker.call('POST', '/v1/topics/aging/records', {
    records: Array.from({ length: 300 }, (_, value) => ({ value })),
  })
  const writtenAt = Date.now()
  await using page = await rig.open('topics/aging/settings', {}, loadAxe)
  await button(page, 'Edit retentionMs').click()
  await field(page, 'retentionMs').fill('1 fortnight')
  await page.getByText('Write a duration with its unit').waitFor()
  await field(page, 'retentionMs').fill('1h')
  await page.keyboard.press('Enter')
  await page.getByText('from 7 days to 1 hour. None of the 300 records').waitFor()
  await button(page, 'Save anyway').click({ trial: true })
  await field(page, 'retentionMs').press('Enter')
  await waitUntil(() => Date.now() > writtenAt + 1_000)
  await field(page, 'retentionMs').fill('1s')
  await page.keyboard.press('Enter')
  await page.getByText('from 7 days to 1 second. About 300 of the 300 records are older, and can').waitFor()
  await expectAccessibleLayout(page, 'retention')
  expect(await rig.broker.call('GET', '/v1/topics/aging')).toMatchObject({
    config: { retentionMs: { source: 'default' } },
  })
  await rig.broker.call('PATCH', '/v1/topics/aging', { config: { keep: 'queues' } })
  await field(page, 'retentionMs').fill('1001ms')
  await page.keyboard.press('Enter')
  await page.getByText('Those that a queue has not finished stay').waitFor()
})

test.each([0, 1])('a shorter retention warns that keys expire and jobs are deleted, with %d records', async (count) => {
  const topic = `expiring-${count}`
  await rig.broker.call('PUT', `/v1/topics/${topic}`, { config: { keyIndex: 'on' } })
  if (count > 0) await rig.broker.produce(topic, [{ key: 'a', value: 1 }])
  await using page = await rig.open(`topics/${topic}/settings`)
  await button(page, 'Edit retentionMs').click()
  await field(page, 'retentionMs').fill('1 day')
  await button(page, 'Save').click()
  await page.locator('dialog .notice', { hasText: 'To keep every key, set cleanup=keys' }).waitFor()
  await rig.broker.call('PUT', `/v1/topics/${topic}/queues/billing`, { from: 'earliest' })
  await field(page, 'retentionMs').fill('2 days')
  await button(page, 'Save').click()
  await page.locator('dialog .notice', { hasText: /billing.*unfinished records.*keep=queues/ }).waitFor()
})

test('deleting several topics and erasing a key show their effects first', async () => {
  for (const topic of ['gone-1', 'gone-2'])
    await rig.broker.call('POST', `/v1/topics/${topic}/records`, { key: 'ann', value: 1 })
  await rig.broker.call('PUT', '/v1/topics/gone-2/queues/billing', { from: 'earliest' })
  await using page = await rig.open('topics?q=gone-')
  await button(page, 'Delete 2 topics…').click()
  await page.locator('dialog .notice', { hasText: 'billing' }).waitFor()
  await page.goto(`${rig.broker.url}/#/topics/gone-1/erasures`)
  await button(page, 'Erase keys…').click()
  await field(page, 'Keys').fill('ann ')
  await button(page, 'Count records').click()
  await page.getByText('No record matches').waitFor()
  expect(await field(page, 'Keys to erase').textContent()).toBe('"ann "')
})

test.each(['producer', 'consume'])('a key with the role %s has no topics until the user names them', async (role) => {
  await using page = await rig.open('access')
  await button(page, 'New API key').click()
  await field(page, /^Role/).selectOption(role)
  const topics = page.getByRole('textbox', { name: /^Topics/ })
  expect(await topics.inputValue()).toBe('')
  expect(await topics.and(page.locator(':invalid')).count()).toBe(1)
})

test('a name filter ignores a pasted space, and a key lookup shows it', async () => {
  await rig.broker.call('PUT', '/v1/topics/spaced', { config: { keyIndex: 'on' } })
  await using page = await rig.open('topics?q=absent')
  await page.getByText('No names contain').waitFor()
  await field(page, 'Filter topics by name').fill('spaced ')
  await page.getByRole('link', { name: 'spaced', exact: true }).waitFor()
  await page.goto(`${rig.broker.url}/#/topics/spaced/keys`)
  await page.getByLabel('Look up').fill('a ')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', { name: '"a ", including the spaces' }).waitFor()
})

test('typed input and a secret survive Escape and a click outside, and the focus returns afterwards', async () => {
  await using page = await rig.open('access', {}, loadAxe)
  const dismiss = async (): Promise<void> => {
    await page.keyboard.press('Escape')
    await page.mouse.click(5, 5)
  }
  await button(page, 'New API key').click()
  await field(page, 'Name').fill(' mailer ')
  await dismiss()
  await field(page, /^Role/).selectOption('worker')
  await field(page, 'Queues with one name').fill('fresh')
  await field(page, 'Expires after').fill('90 days')
  await button(page, 'Create key').click()
  await page.getByText('This is the key “mailer”').waitFor()
  for (let i = 0; i < 3; i++) await dismiss()
  await expectAccessibleLayout(page, 'secret')
  const key = await field(page, 'The API key').innerText()
  await button(page, 'Done').click()
  await page.locator('dialog').waitFor({ state: 'detached' })
  expect(await page.evaluate('document.activeElement.tagName')).not.toBe('BODY')
  await page.getByText('in 90 d').waitFor()
  await rig.broker.call('POST', '/v1/keys', { name: 'old', grants: [], expiresAt: 1_000 })
  await page.getByText(/^expired/).waitFor()
  await expectAccessibleLayout(page, 'keys')
  const { grants } = (await (
    await fetch(`${rig.broker.url}/v1/whoami`, { headers: { authorization: `Bearer ${key}` } })
  ).json()) as { grants: object[] }
  expect(grants).toContainEqual({ actions: ['create'], topics: ['fresh'] })
  await page.locator('tr', { hasText: 'mailer' }).getByText('Rotate…').click()
  await button(page, 'Rotate').click()
  await page.getByText(/The previous secret expires at \d/).waitFor()
})

test('a search finds JSON that is text, in any case, quoted, from an offset and again', async () => {
  await rig.broker.call('PUT', '/v1/topics/cities', { partitions: 2 })
  const write = (): Promise<unknown> =>
    fetch(`${rig.broker.url}/v1/topics/cities/partitions/1/records`, {
      method: 'POST',
      body: '{"city":"Seoul"}',
      headers: { 'content-type': 'text/plain' },
    })
  for (let i = 0; i < 3; i++) await write()
  await using page = await rig.open('topics/cities?partition=1&from=1')
  const search = page.getByPlaceholder('text, key:ann')
  await search.fill('/city="seoul"')
  await search.press('Enter')
  await page.getByText('2 results').waitFor()
  await write()
  await search.press('Enter')
  await page.getByText('3 results').waitFor()
})

test.each([
  ['topic', 'topics/swelling-topic/settings', 'swelling-topic'],
  ['queue', 'queues/swelling-queue/q/settings', 'q'],
])(
  'deleting a %s asks again if its records have doubled, and stops if it cannot find out',
  async (kind, route, name) => {
    const topic = `swelling-${kind}`
    const path = `/v1/topics/${topic}${kind === 'queue' ? '/queues/q' : ''}`
    await rig.broker.produce(topic, [{ value: 1 }])
    if (kind === 'queue') await rig.broker.call('PUT', path, { from: 'earliest' })
    await using page = await rig.open(route)
    await button(page, `Delete ${kind}…`).click()
    await field(page, /to confirm/).fill(name)
    await button(page, `Delete ${kind}`).click({ trial: true })
    // A poll must not show the records before the user confirms.
    const confirmed = Promise.withResolvers<void>()
    await page.route(/v1\/topics/, (poll) => confirmed.promise.then(() => poll.continue()))
    await rig.broker.produce(topic, [{ value: 2 }, { value: 3 }])
    await button(page, `Delete ${kind}`).click()
    confirmed.resolve()
    await page.getByText('now affects more than this dialog showed').waitFor()
    const json = { status: 500, code: 'internal', title: 'Failed', detail: 'Not known' }
    await page.route(/dryRun/, (dryRun) =>
      dryRun.fulfill({ status: 500, contentType: 'application/problem+json', json }),
    )
    await button(page, `Delete ${kind}`).click()
    await page.getByText('Not known').waitFor()
    expect(await rig.broker.call('GET', path)).toMatchObject({ topic })
    await page.unroute(/dryRun/)
    await button(page, `Delete ${kind}`).click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
  },
)

test('deleting several topics asks again after one has gained records, and again after it has gained a queue', async () => {
  for (const topic of ['grown-1', 'grown-2']) await rig.broker.call('PUT', `/v1/topics/${topic}`)
  await using page = await rig.open('topics?q=grown-')
  await button(page, 'Delete 2 topics…').click()
  await field(page, /to confirm/).fill('2')
  await button(page, 'Delete topics').click({ trial: true })
  // A poll must not show the records before the user confirms.
  await page.route(
    (url) => url.searchParams.has('q'),
    () => {},
  )
  await rig.broker.produce('grown-1', [{ value: 1 }, { value: 2 }])
  await button(page, 'Delete topics').click()
  await page.getByText('now affects more than this dialog showed').waitFor()
  await page.getByRole('dialog').getByText('2 records', { exact: true }).waitFor()
  await rig.broker.call('PUT', '/v1/topics/grown-1/queues/billing', { from: 'earliest' })
  await button(page, 'Delete topics').click()
  await page.locator('dialog .notice', { hasText: 'billing' }).waitFor()
  expect(await rig.broker.call('GET', '/v1/topics?prefix=grown-')).toMatchObject({ topics: [{}, {}] })
  await rig.broker.produce('grown-1', [{ value: 3 }])
  await button(page, 'Delete topics').click()
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  expect(await rig.broker.call('GET', '/v1/topics?prefix=grown-')).toMatchObject({ topics: [] })
})

test('a continued search lists no match twice, and an export of an unfinished one says so', async () => {
  await rig.broker.produce('resumed', [{ value: 'hit' }, { value: 'hit' }])
  await using page = await rig.open('topics/resumed?find=hit', {}, (opened) =>
    opened.route(
      '**/search?*',
      async (route) =>
        route.fulfill({
          body: `${(await (await route.fetch()).text()).split('\n').find((line) => line.includes('"offset"'))}\n`,
        }),
      { times: 1 },
    ),
  )
  await button(page, 'Continue search').waitFor()
  await button(page, 'Export…').click()
  await page.getByText('The search has not finished').waitFor()
  await button(page, 'Close').click()
  await button(page, 'Continue search').click()
  await page.getByText('The search found 2 results in 2 records').waitFor()
})

test.each([
  ['binary', { keyBase64: '/wA=', valueBase64: 'iVD/AA==', tags: ['a,b'] }],
  ['tombstone', { key: 'ann', tombstone: true }],
  ['header', { value: 'text', headers: { city: '서울', note: ' two\nlines' } }],
])('a copy of a record equals it: %s', async (name, record) => {
  await rig.broker.call('POST', `/v1/topics/copy-${name}/records`, { records: [record] })
  await using page = await rig.open(`topics/copy-${name}?at=0.0`)
  await page.getByRole('link', { name: 'Publish a copy…' }).click()
  await button(page, 'Publish').click()
  await page.getByText('Published to partition').waitFor()
  expect(await readRecords(`copy-${name}`)).toMatchObject([record, record])
})

test('a copy of a job is a new job with the other headers of the original', async () => {
  const headers = { 'job-id': 'first', 'naru-added-by': 'mark', 'sqs-id': 'message', city: 'Seoul' }
  await rig.broker.call('POST', '/v1/topics/copied/records', { records: [{ value: 2, headers }] })
  await using page = await rig.open('topics/copied?at=0.0')
  await page.getByRole('link', { name: 'Publish a copy…' }).click()
  await page.getByText('The copy is a new job').waitFor()
  await button(page, 'Publish').click()
  await page.getByText('Published to partition').waitFor()
  expect((await readRecords('copied')).at(-1)!['headers']).toEqual({ city: 'Seoul' })
})

test.each([
  ['string', { value: '123' }, '"123"'],
  ['text', { valueBase64: btoa('123') }, '123'],
])('a copy stores the same bytes as the original: %s', async (name, record, stored) => {
  await rig.broker.call('POST', `/v1/topics/copy-${name}/records`, { records: [record] })
  await using page = await rig.open(`topics/copy-${name}?at=0.0`)
  await page.getByRole('link', { name: 'Publish a copy…' }).click()
  await button(page, 'Publish').click()
  await page.getByText('Published to partition').waitFor()
  expect(await (await fetch(`${rig.broker.url}/v1/topics/copy-${name}/partitions/0/records/1`)).text()).toBe(stored)
})

test('a header may be written with an equals sign or in any script, and a line that is none is an error', async () => {
  await rig.broker.call('PUT', '/v1/topics/headers')
  await using page = await rig.open('topics/headers?publish=1', {}, loadAxe)
  await field(page, 'Value').fill('hello')
  await page.getByText('Headers, partition, delay').click()
  await field(page, 'Headers').fill('source=console\noops')
  await page.getByText('Line 2 is not a header').waitFor()
  await expectAccessibleLayout(page, 'publish')
  await button(page, 'Publish').click()
  await field(page, 'Headers').fill('source=console\ncity: 서울')
  await button(page, 'Publish').click()
  await page.getByText('Published to partition').waitFor()
  expect(await readRecords('headers')).toMatchObject([{ value: 'hello', headers: { source: 'console', city: '서울' } }])
})

test('a queue takes over an existing topic, shows an error beside its field, and disappears when it is deleted', async () => {
  await rig.broker.produce('legacy', [{ value: 1 }])
  await using page = await rig.open('queues?new=1', {}, loadAxe)
  await field(page, 'Name').fill('legacy')
  await field(page, 'Start with').waitFor()
  await page.getByText('Attempts and limits').click()
  await field(page, 'ratePerS').fill('0')
  await button(page, 'Create').click()
  await page.locator('.field', { hasText: /ratePerS.*Must be/ }).waitFor()
  expect(await page.getByRole('alert').count()).toBe(1)
  await expectAccessibleLayout(page, 'new-queue')
  await field(page, 'ratePerS').fill('')
  await button(page, 'Create').click()
  await page.getByRole('link', { name: 'Settings' }).click()
  await button(page, 'Edit deadLetter').click()
  await field(page, 'deadLetter').fill('null')
  await page.getByText(/^Read as: no/).waitFor()
  await rig.broker.call('DELETE', '/v1/queues/legacy')
  await page.getByText('unknown-queue').waitFor()
  expect(await button(page, 'Pause').count()).toBe(0)
})

test('a delayed job is added, found by its id in the palette and on its page, and run now unchanged', async () => {
  await rig.broker.call('PUT', '/v1/queues/invoices')
  await using page = await rig.open('queues/invoices/invoices', {}, loadAxe)
  await button(page, 'Add job…').click()
  await field(page, 'Value').fill('{"total":2.50}')
  await field(page, 'Id').fill('invoice-7')
  await field(page, 'Delay').fill('1h 30m')
  await field(page, 'Key').fill('ann ')
  await page.getByText('Read as: "ann ", including the spaces').waitFor()
  await field(page, 'Key').fill('ann')
  await expectAccessibleLayout(page, 'add-job')
  await button(page, 'Add job').click()
  const close = page.getByRole('link', { name: 'Close job details' })
  await close.click()
  await field(page, 'Find a job by its id').fill('invoice-7 ')
  await page.keyboard.press('Enter')
  await close.click()
  await page.keyboard.press('Control+k')
  await page.getByRole('combobox').fill('invoice-7')
  await page.getByRole('option', { name: 'job in invoices' }).click()
  await page.locator('aside', { hasText: /Key\s*ann.*2\.50/ }).waitFor()
  await expectAccessibleLayout(page, 'delayed-job')
  await button(page, 'Run this job now').click()
  await page.locator('aside', { hasText: /Job invoice-7.*Waiting/ }).waitFor()
  expect(await rig.countJobs('invoices')).toMatchObject({ waiting: 1, delayed: 0 })
  expect(await (await fetch(`${rig.broker.url}/v1/queues/invoices/job?id=invoice-7`)).text()).toMatch(
    /"key":"ann".*"value":\{"total":2.50\}/,
  )
})

test('the confirmation to cancel a delayed job stays open when the job becomes due', async () => {
  await rig.broker.call('PUT', '/v1/queues/due')
  for (const id of ['soon', 'later']) await rig.broker.call('POST', `/v1/queues/due/jobs?id=${id}&delay=1h`, 1)
  await using page = await rig.open('queues/due/due/delayed?job=later')
  await button(page, 'Cancel this job…').click()
  await button(page, 'Remove from the queue').click()
  await page.locator('aside strong', { hasText: 'Cancelled' }).waitFor()
  expect(await page.locator('aside').innerText()).not.toMatch(/Cancelled\s+cancelled/)
  await page.goto(`${rig.broker.url}/#/queues/due/due/delayed?job=soon`)
  await button(page, 'Cancel this job…').click()
  await rig.broker.call('POST', '/v1/queues/due/jobs?id=soon&delay=0s', 1)
  await page.locator('dialog').getByText('no longer delayed').waitFor()
  await waitUntil(async () => (await rig.countJobs('due')).waiting === 1)
  await button(page, 'Remove from the queue').click()
  await waitUntil(async () => (await rig.countJobs('due')).waiting === 0)
})

test('the panel of a job takes the focus and keeps it after a retry, and a retry without an effect is an error', async () => {
  await rig.failJobs('focus', ['a'])
  await using page = await rig.open('queues/focus/focus/dead?at=0.0')
  await page.locator('aside:focus').waitFor()
  await page.route('**/redrive', (route) => route.fulfill({ json: { count: 0 } }), { times: 1 })
  await button(page, 'Retry this job').click()
  await page.locator('.notice.bad', { hasText: 'The job was not changed' }).waitFor()
  await button(page, 'Retry this job').click()
  await button(page, 'Retry this job').waitFor({ state: 'detached' })
  await page.locator('aside:focus').waitFor()
})

test('the palette says that no queue has a job only after a complete search', async () => {
  await rig.broker.call('PUT', '/v1/queues/searched')
  await using page = await rig.open('')
  const asked = Promise.withResolvers<Route>()
  await page.route(({ pathname }) => pathname.endsWith('/searched/job'), asked.resolve, { times: 1 })
  await page.locator('.findings li').first().waitFor()
  await page.keyboard.press('Control+k')
  await page.getByRole('combobox').fill('nowhere-1')
  const route = await asked.promise
  expect(await page.locator('dialog .hint').innerText()).toBe('Searching…')
  await route.fulfill({ status: 502 })
  await page.getByText('The search is incomplete').waitFor()
  await page.getByText('Searching…').waitFor({ state: 'detached' })
  expect(await page.getByText('No name matches').count()).toBe(0)
  await page.getByRole('combobox').fill('nowhere-2')
  await page.getByText('No name matches').waitFor()
})

test('Retry polls at once, and a poll that recovers refreshes the others that have failed', async () => {
  await rig.broker.call('PUT', '/v1/topics/outage')
  await using page = await rig.open('', {}, (opened) => opened.clock.install())
  await page.getByRole('region', { name: 'Busiest topics' }).waitFor()
  await page.locator('.findings li').first().waitFor()
  const isTopicList = ({ pathname }: URL): boolean => pathname === '/v1/topics'
  await page.route(isTopicList, (route) => route.fulfill({ status: 502 }))
  const banner = page.getByText('could not be refreshed')
  await banner.waitFor()
  expect(await page.getByText('health is unknown').count()).toBe(0)
  await page.route('**/v1/health', (route) => route.fulfill({ status: 502 }))
  await page.getByText('health is unknown').waitFor()
  // From here on, no timer starts a poll.
  await page.clock.pauseAt(Date.now() + 60_000)
  const requests: Route[] = []
  await page.route('**/v1/health', (route) => void requests.push(route))
  const failures = ['limit=1', 'limit=6'].map((end) =>
    page.waitForEvent(
      'requestfinished',
      (request) => request.url().includes('/topics?') && request.url().endsWith(end),
    ),
  )
  await button(page, 'Retry').click()
  await Promise.all(failures)
  await waitUntil(() => requests.length > 0)
  await page.unroute(isTopicList)
  await requests.at(-1)!.continue()
  await banner.waitFor({ state: 'detached' })
})

test('running a delayed job of a client now keeps its bytes and its options', async () => {
  await using queue = new JobQueue('options', { brokers: rig.broker.url })
  await queue.add(Uint8Array.of(255, 0), {
    id: 'late',
    delayMs: 3_600_000,
    attemptsMax: 2,
    backoffMs: [7],
    tags: ['a,b'],
  })
  await using page = await rig.open('queues/options/options/delayed?job=late')
  await button(page, 'Run this job now').click()
  await page.locator('aside', { hasText: /Job late.*Waiting/ }).waitFor()
  expect(await rig.broker.call('GET', '/v1/queues/options/job?id=late')).toMatchObject({
    job: { valueBase64: '/wA=', attemptsMax: 2, tags: ['a,b'], headers: { 'naru-backoff-ms': '7' } },
  })
  expect(await rig.countJobs('options')).toMatchObject({ waiting: 1, delayed: 0 })
})

test('an endpoint whose only request has failed is not called up', async () => {
  await using endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response(null, { status: 500 }) })
  await rig.broker.call('PUT', '/v1/queues/hooks', { attemptsMax: 1, push: { url: endpoint.url.href } })
  await rig.broker.call('POST', '/v1/queues/hooks/jobs', 1)
  await using page = await rig.open('queues/hooks/hooks/push')
  await page.locator('.figures > div', { hasText: /^Endpoint\s*failing$/ }).waitFor()
})

test('a reset to the latest offsets skips only the records that its preview has counted', async () => {
  await rig.broker.produce('feed', [{ value: 1 }, { value: 2 }])
  await rig.broker.call('PUT', '/v1/groups/late/offsets', { offsets: [{ topic: 'feed', partition: 0, nextOffset: 0 }] })
  await using page = await rig.open('groups/late')
  await button(page, 'Reset offsets…').click()
  await field(page, /^Reset to/).selectOption('latest')
  await button(page, 'Preview changes').click()
  await page.getByText('2 records will be skipped').waitFor()
  await rig.broker.produce('feed', [{ value: 3 }])
  await field(page, /to confirm/).fill('late')
  await button(page, 'Reset offsets').click()
  await page.locator('dialog').waitFor({ state: 'detached' })
  expect(await rig.broker.call('GET', '/v1/groups/late')).toMatchObject({ partitions: [{ nextOffset: 2 }] })
})

test('a time in July has the offset of July', async () => {
  const timestamp = Date.parse('2026-07-01T12:00:00Z')
  await rig.broker.call('POST', '/v1/topics/summer/records', { value: 1, timestamp })
  await using page = await rig.open('topics/summer?at=0.0', { timezoneId: 'Europe/Berlin' }, (opened) =>
    opened.clock.setFixedTime('2027-01-15T00:00:00Z'),
  )
  await page.getByText('2026-07-01 14:00:00.000 UTC+2').waitFor()
})

test('a live view stays paused until the user resumes it', async () => {
  await rig.broker.produce('ticker', [{ value: 'before' }])
  await using page = await rig.open('topics/ticker?live=1')
  await page.locator('.state.live').waitFor()
  await button(page, 'Pause').click()
  await rig.broker.produce('ticker', [{ value: 'after' }])
  await button(page, 'Paused. Show 1 new record').click()
  await page.locator('td', { hasText: 'after' }).waitFor()
})

test('the manual answers a question, finds runbooks, and opens with a trailing slash', async () => {
  await using page = await rig.open('')
  await page.goto(`${rig.broker.url}/docs/manual/`)
  await page.getByRole('searchbox').fill('how do I back up my data')
  await page.locator('#results a[href*=backup]').first().waitFor()
  await page.getByRole('searchbox').fill('broker-down')
  await page.locator('#results a[href$="/docs/runbooks/broker-down"]').waitFor()
})
