// Compares the broker's CPU time for the Python client's `send_batch` and for plain HTTP with one Idempotency-Key. Each
// batch has 1,000 records for a topic with 16 partitions. It needs Linux.
//
//   bun test/bench/python-batches.ts

import { $ } from 'bun'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { PYTHON } from '../support/python.ts'

await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('python-batches'), ({ remove }) => remove())
const broker = cleanup.adopt(await BrokerProcess.start({ data: folder }), (started) => started.kill())
const env = { ...process.env, NARU_SERVER: broker.url, BROKER_PID: String(broker.pid) }
await $`${PYTHON} ${join(import.meta.dir, 'python_batches.py')}`.env(env)
