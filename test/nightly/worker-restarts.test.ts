// Runs the worker restart scenario at full length.

import { expect, test } from 'bun:test'
import { restartWorkers } from '../e2e/queues/worker-restarts.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const RESTARTS = Number(process.env['NARU_RESTARTS'] ?? 200)

test(`restarting a worker ${RESTARTS} times on a busy queue with attemptsMax 1 marks no job dead and runs no job twice`, async () => {
  const { folder, remove } = createScratchFolder('worker-restarts')
  const broker = await BrokerProcess.start({ data: `${folder}/data` })
  try {
    const report = await restartWorkers(broker, folder, RESTARTS)
    console.log(report)
    expect(report).toMatchObject({ dead: 0, neverRan: 0, ranTwice: 0, restartsWithLeases: 0 })
  } finally {
    await broker.kill()
    remove()
  }
}, 900_000)
