// Tests the `sendId` parameter on a broker whose feature level is held.

import { expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

test('rejects a sendId below feature level 12, where a retry could reach an older broker', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('send-id'), ({ remove }) => remove())
  const starting = BrokerProcess.start({ data: folder, flags: ['--feature-level', 'hold'] })
  const broker = cleanup.adopt(await starting, (started) => started.kill())
  await expect(broker.call('POST', '/v1/topics/t/records?sendId=one', [])).rejects.toThrow('feature level 12')
})
