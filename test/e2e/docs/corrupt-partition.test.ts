// Runs the documented recovery of a compacted partition that has no intact replica.

import { Glob } from 'bun'
import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { runShellScript } from '../../support/shell.ts'

test('the documented commands keep the newest readable value of every key', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('corrupt-partition'), ({ remove }) => remove())
  const data = join(folder, 'data')
  let broker = await BrokerProcess.start({ data })
  stack.defer(() => broker.kill())
  await broker.call('PUT', '/v1/topics/prices', { partitions: 1, config: { cleanup: 'compact', keyIndex: 'on' } })
  const keyPath = (key: string) => `/v1/topics/prices/keys/${key}`
  for (const write of ['quiet=1', 'updated=1', 'deleted=1', 'lost=MARKER', 'updated=2', 'late=3'])
    await broker.call('PUT', keyPath(write.split('=')[0]), write.split('=')[1])
  await fetch(broker.url + keyPath('deleted'), { method: 'DELETE' })
  await broker.stop()
  for (const file of new Glob('topics/*/0/*.log').scanSync({ cwd: data, absolute: true })) {
    const bytes = readFileSync(file)
    if (bytes.includes('MARKER')) writeFileSync(file, bytes.with(bytes.indexOf('MARKER'), 0), { flag: 'r+' })
  }
  broker = await BrokerProcess.start({ data })
  await broker.cli('topic', 'verify', 'prices')
  expect((await broker.cli('cluster', 'health')).out).toContain('the next readable offset is 4')

  const setUp = `export PATH='${dirname(binaryPath())}':"$PATH" NARU_SERVER=${broker.url}\n`
  await runShellScript(setUp + readDocExample('save-readable') + readDocExample('restore-readable'), folder)
  const read = (key: string) => fetch(broker.url + keyPath(key)).then((got) => (got.ok ? got.json() : got.status))
  expect(await Promise.all(['quiet', 'updated', 'deleted', 'lost', 'late'].map(read))).toEqual([
    '1',
    '2',
    404,
    404,
    '3',
  ])
})
