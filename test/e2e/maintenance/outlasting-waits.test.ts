// Every waiting request gets a response from a stopping broker, also if its wait is longer than the drain.

import { afterAll, expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'

const scratch = createScratchFolder('outlasting-waits')
afterAll(scratch.remove)

const TOPICS = ['a', 'b', 'c']

/** The topics have different leaders, so each wait is served both locally and by another broker. */
const WAITS = TOPICS.flatMap((topic) => [
  ['GET', `topics/${topic}-keys/keys/absent`],
  ['GET', `topics/${topic}/records`],
  ['POST', `topics/${topic}/queues/q/receive`],
])

async function outcomeOf(request: Promise<Response>): Promise<string> {
  const response = await request
  const { code } = await response.json()
  return response.ok ? 'empty' : `${code}, retry after ${response.headers.get('retry-after')}`
}

// With an admin key, the permissions of all other callers end when the broker leaves the cluster.
test.each([
  ['0', 'no'],
  ['1000', 'no'],
  ['0', 'an'],
  ['1000', 'an'],
])('no wait loses its connection with --drain-ms %s and %s admin key', async (drainMs, adminKey) => {
  const keyFile = join(scratch.folder, 'admin.key')
  writeFileSync(keyFile, generateApiKey(randomFillSync), { mode: 0o600 })
  const access = adminKey === 'no' ? [] : ['--access', 'open', '--admin-key-file', keyFile]
  const run = async (cluster: FailoverCluster): Promise<void> => {
    const broker = cluster.broker(3)
    for (const topic of TOPICS) {
      await broker.setUp('PUT', `/v1/topics/${topic}-keys`, { partitions: 1, config: { keyIndex: 'on' } })
      await broker.setUp('PUT', `/v1/topics/${topic}`, { partitions: 1 })
      await broker.setUp('PUT', `/v1/topics/${topic}/queues/q`)
    }
    const outcomes = WAITS.map(async ([method, path]) => {
      const request = fetch(`${cluster.urlOf(3)}/v1/${path}?wait=60s`, { method, keepalive: false })
      return `${path}: ${await outcomeOf(request).catch(String)}`
    })
    await pollUntilTrue(Date.now() + 15_000, async () => {
      const metrics = await (await fetch(`${cluster.urlOf(3)}/metrics`)).text()
      return Number(/^naru_http_in_flight\S* (\d+)$/m.exec(metrics)![1]) >= WAITS.length
    })
    await cluster.stop(3)
    // A drain can be too short for a coordinator to confirm that it has leased nothing.
    const isResponse = /: (empty|(shutting-down|key-not-found), retry after 1)$|receive: outcome-unknown/
    // Without a drain, the broker can close before it has repeated a request that a move has interrupted.
    const isMoved = (outcome: string): boolean =>
      drainMs === '0' && /: (not-coordinator|not-leader|loading), retry after 1$/.test(outcome)
    expect((await Promise.all(outcomes)).filter((one) => !isResponse.test(one) && !isMoved(one))).toEqual([])
  }
  await FailoverCluster.run(3, run, ['--drain-ms', drainMs, ...access])
})
