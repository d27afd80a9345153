// Helpers for a topic of numbered records whose small segments are deleted from disk as soon as they are archived.

import { type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 90_000
const RECORDS_PER_REQUEST = 250
const PADDING = 'x'.repeat(300)

/**
 * Creates the topic if it is missing and produces `count` records numbered from `from`. Resolves to the next unused
 * number.
 */
export async function fillArchivedTopic(
  broker: BrokerProcess,
  topic: string,
  from: number,
  count: number,
): Promise<number> {
  const config = { archive: 'copy', segmentBytes: 64 * 1024, retentionBytes: 0 }
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config })
  return produceNumberedRecords(broker, topic, from, count)
}

/** Produces `count` records numbered from `from`. Resolves to the next unused number. */
export async function produceNumberedRecords(
  broker: BrokerProcess,
  topic: string,
  from: number,
  count: number,
): Promise<number> {
  for (let first = from; first < from + count; first += RECORDS_PER_REQUEST) {
    const records = Array.from({ length: RECORDS_PER_REQUEST }, (_, i) => ({
      value: { n: first + i, padding: PADDING },
    }))
    // The idempotency key prevents duplicates if the request is retried during a leader election.
    const request = {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': `"${topic}-${first}"` },
      body: JSON.stringify({ records }),
    }
    const path = `${broker.url}/v1/topics/${topic}/records`
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetch(path, request)).ok, 100)
  }
  return from + count
}

interface TopicOffsetsResponse {
  partitions: { logStartOffset: number | null; localStartOffset: number | null }[]
}

/** Resolves when the records below `offset` exist only in the archive. */
export function waitUntilArchived(broker: BrokerProcess, topic: string, offset: number): Promise<void> {
  return pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => {
      const { partitions } = await broker.call<TopicOffsetsResponse>('GET', `/v1/topics/${topic}`)
      const { logStartOffset, localStartOffset } = partitions[0]
      return logStartOffset === 0 && (localStartOffset ?? 0) >= offset
    },
    200,
  )
}

/** Reads the topic from the earliest offset and returns the record numbers in read order. */
export async function readRecordNumbers(broker: BrokerProcess, topic: string): Promise<number[]> {
  const values: number[] = []
  let from = 'from=earliest'
  for (;;) {
    const page = await broker.call<{ records: { value: { n: number } }[]; cursor: string; caughtUp: boolean }>(
      'GET',
      `/v1/topics/${topic}/records?${from}&limit=1000`,
    )
    values.push(...page.records.map(({ value }) => value.n))
    if (page.caughtUp) return values
    from = `cursor=${page.cursor}`
  }
}
