// Tests that a health notice is visible to a person and invisible to a script.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../../support/cluster.ts'

test('a notice goes to standard error, and leaves the output and exit code of a healthy cluster unchanged', async () => {
  const cluster = new ClusterProcesses(['--feature-level', 'hold'])
  try {
    const broker = await cluster.startBroker(1)
    const healthy = { code: 0, out: 'ok: nothing is wrong\n' }
    const check = () => broker.cli('cluster', 'health', '--wait', '2m')
    expect(await check()).toEqual({ ...healthy, err: expect.stringContaining('(upgrade-unfinished)') })
    await broker.call('POST', '/v1/cluster/upgrade', {})
    expect(await check()).toEqual({ ...healthy, err: expect.not.stringContaining('notice') })
  } finally {
    await cluster.end()
  }
})
