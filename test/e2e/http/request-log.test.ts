// Tests that a response and the access log use the same request id, and that `--access-log` selects which requests are
// logged.

import { expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

interface AccessLogEntry {
  event: string
  requestId: string
  operation: string
  status: number
  code: string | null
  ms: number | null
}

async function collectAccessLog(
  flags: readonly string[],
  use: (broker: BrokerProcess) => Promise<void>,
): Promise<AccessLogEntry[]> {
  const { folder, remove } = createScratchFolder('request-log')
  const broker = await BrokerProcess.start({ data: folder, flags: ['--log-format', 'json', ...flags] })
  try {
    await use(broker)
    // Log lines are written in order, so wait for the line of one final request.
    await fetch(`${broker.url}/v1/last`, { headers: { 'naru-request-id': 'last' } })
    await waitUntil(async () => broker.output.includes('"last"'))
  } finally {
    await broker.kill()
    remove()
  }
  const lines = broker.output.split('\n').filter((line) => line.startsWith('{'))
  return lines.map((line) => JSON.parse(line) as AccessLogEntry).filter(({ event }) => event === 'request')
}

test("a broker logs each request under the client's request id, or under a generated id if that is missing or invalid", async () => {
  const names: (string | null)[] = []
  const lines = await collectAccessLog(['--access-log', 'all'], async ({ url }) => {
    for (const [path, given] of [
      ['/v1/topics', 'mine.1'],
      ['/v1/topics', 'no "name"'],
      ['/v1/topics/none', undefined],
    ] as const) {
      const answer = await fetch(url + path, given === undefined ? {} : { headers: { 'naru-request-id': given } })
      names.push(answer.headers.get('naru-request-id'))
    }
  })
  expect(names[0]).toBe('mine.1')
  expect(names[1]).toMatch(/^1-[a-z0-9]+-[a-z0-9]+$/)
  expect(new Set(names).size).toBe(3)
  const seen = lines.filter(({ operation }) => operation !== 'getReadiness')
  expect(seen.map(({ requestId }) => requestId)).toEqual([...names, 'last'] as string[])
  expect(seen.map(({ operation, status, code }) => [operation, status, code])).toEqual([
    ['listTopics', 200, null],
    ['listTopics', 200, null],
    ['getTopic', 404, 'unknown-topic'],
    ['GET', 404, 'not-found'],
  ])
  expect(seen[0].ms).toBeGreaterThan(0)
})

test('--access-log errors logs only failed requests, and successful responses have no request id', async () => {
  const lines = await collectAccessLog(['--access-log', 'errors'], async ({ url }) => {
    expect((await fetch(`${url}/v1/topics`)).headers.get('naru-request-id')).toBeNull()
  })
  expect(lines.map(({ requestId }) => requestId)).toEqual(['last'])
})
