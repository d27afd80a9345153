// Tests requests that are forwarded to an unresponsive broker. They end within the client's timeout, their bodies have
// the usual size and time limits, and they do not delay the shutdown of the forwarding broker.

import { connect, type Socket } from 'node:net'
import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'

const WAIT_TIMEOUT_MS = 15_000
/** Extra time allowed beyond a timeout, for slow test hosts. */
const SLACK_MS = 4_000

interface ProblemBody {
  code: string
  outcome: string
}

/** Creates topics until broker 1 reports broker 2 as the leader of one, and returns that topic. */
async function createTopicLedByBroker2(cluster: FailoverCluster): Promise<string> {
  for (let i = 0; ; i++) {
    const topic = `t${i}`
    await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`)
    const view = await cluster.broker(1).call<{ partitions: { leader: number }[] }>('GET', `/v1/topics/${topic}`)
    if (view.partitions[0].leader !== 2) continue
    await cluster.broker(1).call('POST', `/v1/topics/${topic}/records`, { value: 'first' })
    return topic
  }
}

async function fetchInFlightCount(cluster: FailoverCluster): Promise<number> {
  const text = await (await fetch(`${cluster.urlOf(1)}/metrics`)).text()
  return Number(/^naru_http_in_flight\S* (\d+)$/m.exec(text)?.[1] ?? 'NaN')
}

async function timeResponse(asked: Promise<Response>): Promise<{ status: number; told: ProblemBody; ms: number }> {
  const startMs = performance.now()
  const answer = await asked
  return { status: answer.status, told: (await answer.json()) as ProblemBody, ms: performance.now() - startMs }
}

test("requests forwarded to a paused leader fail at their timeout and do not delay the forwarding broker's shutdown", async () => {
  await FailoverCluster.run(
    2,
    async (cluster) => {
      const records = `${cluster.urlOf(1)}/v1/topics/${await createTopicLedByBroker2(cluster)}/records`
      const stream = await fetch(`${records}/stream?from=latest`)
      const reader = stream.body!.getReader()
      await reader.read()
      process.kill(cluster.broker(2).pid, 'SIGSTOP')
      try {
        const [read, write] = await Promise.all([
          timeResponse(fetch(`${records}?from=latest&wait=1s`)),
          timeResponse(fetch(`${records}?timeout=2s`, { method: 'POST', body: 'x' })),
        ])
        expect([read.status, read.told.outcome]).toEqual([503, 'none'])
        expectWithinTimeLimit(read.ms, 6_000 + SLACK_MS)
        expect([write.status, write.told.code, write.told.outcome]).toEqual([504, 'outcome-unknown', 'unknown'])
        expectWithinTimeLimit(write.ms, 2_000 + SLACK_MS)

        const waiting = timeResponse(fetch(`${records}?from=latest&wait=50s`))
        const writing = timeResponse(fetch(records, { method: 'POST', body: 'x' }))
        // Three requests are in flight: the read, the write and the metrics request itself.
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchInFlightCount(cluster)) >= 3)
        const startMs = performance.now()
        const stopped = cluster.broker(1).stop(60_000)
        let text = ''
        for (;;) {
          const { done, value } = await reader.read()
          if (done) break
          text += new TextDecoder().decode(value)
        }
        expect(text).toContain('event: drain')
        expect((await waiting).status).toBe(503)
        expect((await writing).told.outcome).toMatch(/^(none|unknown)$/)
        expect(await stopped).toBe(0)
        expect(performance.now() - startMs).toBeLessThan(20_000)
      } finally {
        process.kill(cluster.broker(2).pid, 'SIGCONT')
      }
    },
    // The paused broker must remain the leader, or the requests would be served by its successor.
    ['--drain-ms', '60000', '--broker-session-ms', '60000'],
  )
})

test('forwarded request bodies share a memory limit, and stalled uploads time out', async () => {
  await FailoverCluster.run(
    2,
    async (cluster) => {
      const topic = await createTopicLedByBroker2(cluster)
      const records = `${cluster.urlOf(1)}/v1/topics/${topic}/records`
      const { port } = cluster.broker(1)
      const sockets: { socket: Socket; received: string }[] = []
      const nearlyAll = (length: number, sent: number): Promise<void> => {
        const entry = { socket: connect(port, '127.0.0.1'), received: '' }
        sockets.push(entry)
        entry.socket.on('error', () => {})
        entry.socket.on('data', (chunk) => {
          entry.received += chunk.toString('latin1')
        })
        entry.socket.write(
          `POST /v1/topics/${topic}/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n` +
            `Content-Length: ${length}\r\n\r\n`,
        )
        return new Promise((resolve) => entry.socket.write(Buffer.alloc(sent), () => resolve()))
      }
      try {
        // A stalled body of this size keeps its memory for half a minute, although others wait. The last one takes the
        // topic's part of the spare memory.
        await Promise.all(Array.from({ length: 29 }, () => nearlyAll(2 << 20, 10)))
        let refusal!: Response
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
          refusal = await fetch(records, { method: 'POST', body: new Uint8Array(512 << 10) })
          return refusal.status !== 200
        })
        expect([refusal.status, ((await refusal.json()) as ProblemBody).code]).toEqual([503, 'busy'])
        // Each upload gets 500 ms plus one second per 64 KiB received, so the small upload times out first.
        await nearlyAll(1_000, 10)
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => sockets.at(-1)!.received.includes('"code":'))
        expect(sockets.at(-1)!.received).toMatch(/^HTTP\/1\.1 (408|503)/)
        for (const { socket } of sockets) socket.destroy()
        await pollUntilTrue(
          Date.now() + WAIT_TIMEOUT_MS,
          async () => (await fetch(records, { method: 'POST', body: 'y' })).status === 200,
        )
        await nearlyAll(1_000, 10)
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
          sockets.at(-1)!.received.includes('"upload-stalled"'),
        )
      } finally {
        for (const { socket } of sockets) socket.destroy()
      }
    },
    ['--body-ms', '500'],
  )
})

test('every broker accepts a write from an allowed origin, whichever broker coordinates it', async () => {
  const origin = 'https://app.example'
  const cluster = new FailoverCluster(['--allow-origins', origin])
  try {
    for (const id of [1, 2]) await cluster.startBroker(id)
    await cluster.broker(1).setUp('PUT', '/v1/topics/jobs')
    for (const id of [1, 2]) {
      let status = 0
      await pollUntilTrue(Date.now() + 60_000, async () => {
        const headers = { origin, 'sec-fetch-site': 'cross-site' }
        ;({ status } = await fetch(`${cluster.urlOf(id)}/v1/topics/jobs/queues/work`, { method: 'PUT', headers }))
        return status < 500
      })
      expect(status).toBeOneOf([200, 201])
    }
  } finally {
    await cluster.end()
  }
})
