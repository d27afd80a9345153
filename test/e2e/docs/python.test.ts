// Runs the programs of the Python guide and kills the broker while they are running.

import { expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { readDocExample, readDocExampleOutput } from '../../support/doc-examples.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { afterAll, test } = suiteRequiring('python3')

const { folder, remove } = createScratchFolder('python')
const cleanups: (() => unknown)[] = []

afterAll(async () => {
  for (const cleanup of cleanups) await cleanup()
  remove()
})

async function startBroker(port: number): Promise<BrokerProcess> {
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--port', String(port)] })
  cleanups.push(() => broker.kill())
  return broker
}

function startProgram(name: string) {
  writeFileSync(join(folder, `${name}.py`), readDocExample(`python-${name}`))
  const child = Bun.spawn(['python3', `${name}.py`], { cwd: folder, stdout: 'pipe', stderr: 'inherit' })
  cleanups.push(() => child.kill())
  const program = { child, output: '', expected: readDocExampleOutput(`python-${name}`) }
  const finished = (async () => {
    for await (const chunk of child.stdout) program.output += Buffer.from(chunk).toString()
    return child.exited
  })()
  return Object.assign(program, { finished })
}

test('the Python producer, consumer and worker print the documented output and survive a broker crash', async () => {
  const first = await startBroker(0)
  writeFileSync(join(folder, 'naru.py'), readDocExample('python-naru').replace('http://localhost:7070', first.url))
  const producer = startProgram('producer')
  expect([await producer.finished, producer.output]).toEqual([0, producer.expected])
  const [consumer, worker] = ['consumer', 'worker'].map(startProgram)
  const isSettled = async (broker: BrokerProcess, offset: number): Promise<boolean> => {
    const group = await broker.call<{ partitions: { nextOffset: number }[] }>('GET', '/v1/groups/billing')
    const queue = await broker.call<{ backlog: number; leased: number }>('GET', '/v1/topics/orders/queues/ship')
    return group.partitions[0].nextOffset === offset && queue.backlog + queue.leased === 0
  }
  await pollUntilTrue(Date.now() + 20_000, () => isSettled(first, 2))

  await first.kill()
  const retrying = startProgram('producer')
  const second = await startBroker(first.port)
  expect([await retrying.finished, retrying.output]).toEqual([0, 'stored at offset 2\nstored at offset 3\n'])
  await pollUntilTrue(Date.now() + 20_000, () => isSettled(second, 4))

  consumer.child.kill('SIGINT')
  worker.child.kill()
  expect(await consumer.finished).toBe(0)
  await worker.finished
  for (const { output, expected } of [consumer, worker]) expect(output).toBe(expected.repeat(2))
})
