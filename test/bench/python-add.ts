// Compares the buffered sends of the Python client with those of aiokafka, through the Kafka listener of the same broker.
//
//   scripts/build && bun test/bench/python-add.ts

import { $ } from 'bun'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, waitUntil } from '../support/broker-process.ts'
import { PYTHON } from '../support/python.ts'
import { findListeners } from '../support/smoke-test.ts'

const REQUIREMENTS = join(import.meta.dir, '../nightly/kafka/requirements.txt')

await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('python-add'), ({ remove }) => remove())
const packages = join(folder, 'packages')
const [aiokafka] = /^aiokafka==\S+/m.exec(await Bun.file(REQUIREMENTS).text())!
await $`${PYTHON} -m pip install --quiet --target ${packages} ${aiokafka}`
const starting = BrokerProcess.start({ data: join(folder, 'data'), flags: ['--kafka-port', '0'] })
const broker = cleanup.adopt(await starting, (started) => started.kill())
await waitUntil(() => findListeners(broker.output) !== null)
for (const topic of ['naru', 'kafka']) await broker.setUp('PUT', `/v1/topics/${topic}`, { partitions: 1 })
const [url, kafkaPort] = findListeners(broker.output)!
await $`${PYTHON} ${join(import.meta.dir, 'python_add.py')} ${url} 127.0.0.1:${kafkaPort}`.env({
  ...process.env,
  PYTHONPATH: packages,
})
