// Tests that a cursor issued during a leader change stays valid. It must carry the leader epoch in which its last
// record was written.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000
const PARTITIONS = 6
const ROUNDS = 3

interface PartitionView {
  leader: number | null
  isr: number[]
}

let cluster: FailoverCluster

beforeAll(async () => {
  cluster = await FailoverCluster.start(3)
})
afterAll(() => cluster.end())

interface Page {
  cursor: string
  records: { partition: number; offset: number }[]
}

/**
 * Follows cursors until `isOver` returns true. Returns the rejected requests; there should be none, because no
 * committed record is lost.
 */
async function followCursors(broker: number, topic: string, isOver: () => boolean): Promise<string[]> {
  const refused: string[] = []
  let place = 'from=earliest'
  while (!isOver()) {
    const url = `${cluster.urlOf(broker)}/v1/topics/${topic}/records?${place}&wait=200ms`
    const response = await fetch(url).catch(() => null)
    if (response === null || response.status >= 500) continue
    if (response.status !== 200) {
      refused.push(`${place}: ${response.status} ${await response.text()}`)
      return refused
    }
    place = `cursor=${((await response.json()) as Page).cursor}`
  }
  return refused
}

test('cursors stay valid while a partition leader is paused and replaced', async () => {
  const topic = 'held-up'
  await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS, replicationFactor: 3 })
  const partitions = async (broker: number): Promise<PartitionView[]> =>
    (await cluster.broker(broker).call<{ partitions: PartitionView[] }>('GET', `/v1/topics/${topic}`)).partitions
  const whole = (broker: number): Promise<void> =>
    pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
      (await partitions(broker)).every(({ isr }) => isr.length === 3),
    )
  await whole(1)
  let isOver = false
  const write = async (broker: number): Promise<void> => {
    for (let i = 0; !isOver; i++) {
      const body = JSON.stringify({ records: [{ key: `${broker} ${i}`, value: i }] })
      const headers = { 'content-type': 'application/json' }
      const url = `${cluster.urlOf(broker)}/v1/topics/${topic}/records?timeout=2s`
      await fetch(url, { method: 'POST', body, headers }).catch(() => null)
    }
  }
  const writing = [1, 2, 3, 1, 2, 3].map(write)
  const reading = [1, 2, 3, 1, 2, 3, 1, 2, 3].map((broker) => followCursors(broker, topic, () => isOver))
  for (let round = 0; round < ROUNDS; round++) {
    const held = (await partitions(1))[0].leader!
    const { pid } = cluster.broker(held)
    const other = held === 1 ? 2 : 1
    process.kill(pid, 'SIGSTOP')
    try {
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
        (await partitions(other)).every(({ leader }) => leader !== held),
      )
    } finally {
      process.kill(pid, 'SIGCONT')
    }
    await whole(other)
  }
  isOver = true
  await Promise.all(writing)
  expect((await Promise.all(reading)).flat()).toEqual([])
})
