// A consumer process that kills itself with SIGKILL before or after it processes a chosen record. Processing either
// appends a line to a file or produces a record to another topic. That record uses an idempotency key derived from the
// input's position, or a transaction.

import { appendFileSync } from 'node:fs'
import {
  type ConsumedRecord,
  Consumer,
  type ConsumerOptions,
  Producer,
  type Transaction,
} from '../../../src/client/index.ts'

export interface DeliveryWorkerOptions {
  readonly url: string
  readonly topic: string
  readonly group: string
  readonly delivery: NonNullable<ConsumerOptions['delivery']>
  /** The topic that receives the output. If null, the worker appends one line per record to `file`. */
  readonly outputTopic: string | null
  readonly isTransactional: boolean
  readonly file: string
  /** The worker kills itself before processing the nth record, counted from 1. Null disables this. */
  readonly dieBefore: number | null
  readonly dieBehind: number | null
  /** The worker exits after it has received this many end markers. */
  readonly ends: number
}

export interface DeliveryInputValue {
  readonly n: number
  /** Marks the end of the partition's input. Such a record is not processed. */
  readonly isEnd?: true
}

async function writeOutput(
  { url, outputTopic, file }: DeliveryWorkerOptions,
  { topic, partition, offset, value }: ConsumedRecord,
) {
  const { n } = value as DeliveryInputValue
  if (outputTopic === null) return appendFileSync(file, `${n}\n`)
  const answer = await fetch(`${url}/v1/topics/${outputTopic}/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'idempotency-key': `${topic}/${partition}/${offset}` },
    body: JSON.stringify({ value: { n } }),
  })
  if (!answer.ok) throw new Error(await answer.text())
}

function die(): void {
  process.kill(process.pid, 'SIGKILL')
}

async function consumeRecords(orders: DeliveryWorkerOptions): Promise<void> {
  const { url, topic, group, delivery } = orders
  // Use a small prefetch, so that unfetched records remain when the worker dies.
  const consumer = new Consumer({ brokers: url, topics: topic, group, delivery, prefetchBytes: 100_000 })
  let handled = 0
  let ends = 0
  for await (const record of consumer) {
    if ((record.value as DeliveryInputValue).isEnd === true) {
      if (++ends === orders.ends) void consumer.close()
      continue
    }
    handled++
    if (handled === orders.dieBefore) die()
    await writeOutput(orders, record)
    if (handled === orders.dieBehind) die()
  }
}

/** A producer that kills the process after a transaction commits and before the next poll, once `isOver` is set. */
class DyingProducer extends Producer {
  isOver = false

  override async transaction<Result>(work: (transaction: Transaction) => Result | Promise<Result>): Promise<Result> {
    const result = await super.transaction(work)
    if (this.isOver) die()
    return result
  }
}

async function consumeInTransactions({
  url,
  topic,
  group,
  outputTopic,
  dieBefore,
  dieBehind,
  ends,
}: DeliveryWorkerOptions): Promise<void> {
  const producer = new DyingProducer({ brokers: url })
  // Static membership replaces the killed worker without waiting for its session to expire.
  const consumer = new Consumer({ brokers: url, topics: topic, group, static: 'worker', prefetchRecords: 3 })
  let handled = 0
  let seenEnds = 0
  await consumer.transact(producer, ({ records }, transaction) => {
    for (const { value } of records) {
      const { n, isEnd = false } = value as DeliveryInputValue
      if (!isEnd) transaction.add(outputTopic!, { value: { n } })
      else if (++seenEnds === ends) void consumer.close()
      if (!isEnd) handled++
      if (handled === dieBefore) die()
      producer.isOver ||= handled === dieBehind
    }
  })
}

if (import.meta.main) {
  const orders = JSON.parse(process.argv[2]) as DeliveryWorkerOptions
  await (orders.isTransactional ? consumeInTransactions(orders) : consumeRecords(orders))
}
