// Tests `naru schedule` and the metrics for schedules and delayed records.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 90_000

const { folder, remove } = createScratchFolder('schedules-operated')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: `${folder}/data` })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

/** Runs a `naru schedule` subcommand, asserts that it succeeds and returns its output. */
async function naru(...args: string[]): Promise<string> {
  const { code, out, err } = await broker.cli('schedule', ...args)
  expect([code, err]).toEqual([0, ''])
  return out
}

const fetchText = async (path: string): Promise<string> => (await fetch(broker.url + path)).text()

test('schedule metrics count pending, delivered and dropped delayed records', async () => {
  await broker.call('POST', '/v1/topics/mail/records', { value: 1, delayMs: 600_000, scheduleId: 'reminder-17' })
  expect(await naru('waiting', 'mail')).toContain('reminder-17')
  await broker.call('POST', '/v1/topics/soon/records', { value: 1, delayMs: 0 })
  await broker.call('POST', '/v1/topics/gone/records', { value: 1, delayMs: 3_600_000 })
  await broker.call('DELETE', '/v1/topics/gone')
  const series = ['pending 1', 'overdue 0', 'delivered_total 1', 'dropped_total 1', 'lateness_seconds_count 1']
  const areCounted = async (): Promise<boolean> => {
    const lines = (await fetchText('/metrics')).split('\n')
    return series.every((one) => lines.includes(`naru_schedule_${one}`))
  }
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, areCounted, 100)
})

test('schedule commands create, pause, run, resume and delete a schedule and preserve JSON number digits', async () => {
  const value = '{"id":9007199254740993,"price":2.50}'
  const when = ['--cron', '0 9 1 1 *', '--time-zone', 'Asia/Seoul']
  const put = await naru('put', 'report', ...when, '--topic', 'jobs', '--value', value)
  expect(put).toMatch(/report +0 9 1 1 \* +Asia\/Seoul +jobs +active +\d{4}-01-01T00:00:00/)
  expect(await naru('pause', 'report')).toContain('paused')
  await naru('run', 'report')
  expect(await fetchText('/v1/topics/jobs/records?wait=10s')).toContain(`"value":${value}`)
  await fetch(`${broker.url}/v1/topics/jobs/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: `{"value":${value},"delayMs":3600000}`,
  })
  for (const args of [['resume', 'report'], ['list'], ['waiting', 'jobs']]) {
    expect((await naru(...args, '--json')).replaceAll(/\s/g, '')).toContain(`"value":${value}`)
  }
  expect(await naru('delete', 'report')).toBe('deleted report\n')
  expect(await naru('list')).not.toContain('report')
})

test('if daylight saving skips the time of a cron schedule, it fires at the clock change, and if the time occurs twice, it fires once', async () => {
  const timesFrom = async (day: string): Promise<string[]> => {
    const rule = { cron: '30 2 * * *', timeZone: 'Europe/Berlin', from: Date.parse(day) }
    const body = { ...rule, topic: 'jobs', record: { value: 1 } }
    const { nextTimes } = await broker.call<{ nextTimes: number[] }>('PUT', '/v1/schedules/night', body)
    return nextTimes.slice(0, 3).map((ms) => new Date(ms).toISOString().slice(5, 16))
  }
  expect(await timesFrom('2077-03-27')).toEqual(['03-27T01:30', '03-28T01:00', '03-29T00:30'])
  expect(await timesFrom('2077-10-30')).toEqual(['10-30T00:30', '10-31T00:30', '11-01T01:30'])
})
