// Tests what the health report and the commands tell an operator about the loss of a partition's only replica.

import { expect, test } from 'bun:test'
import { runCliCombined, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

test('health blames only the lost broker, and the commands and findings say what its replacement discarded', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    const naru = (command: string) => runCliCombined(...command.split(' '), '--server', broker.url)
    const findings = async (id: number) => (await cluster.broker(id).call('GET', '/v1/health')).findings
    await broker.call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 1 })
    expect((await naru('cluster reassign t 0 3 --wait 1m')).code).toBe(0)
    await broker.call('PUT', '/v1/topics/t/queues/q', { leaseMs: 600_000 })
    await broker.call('POST', '/v1/topics/t/records', { records: [{ value: 1 }, { value: 2 }] })
    expect((await broker.call('POST', '/v1/topics/t/queues/q/receive?limit=2&wait=20s')).records).toHaveLength(2)
    // The coordinator of this group needs the lost partition to measure its lag.
    await broker.call('PUT', '/v1/groups/g/members/m', { topics: ['t'], sessionMs: 120_000 })

    await cluster.kill(3)
    await waitUntil(async () => (await findings(1)).some(({ code }) => code === 'partitions-offline'))
    for (const id of [1, 2]) {
      await waitUntil(async () => {
        const aboutLinks = (await findings(id)).filter(
          ({ code, subject }) => code === 'peer-down' && subject.broker !== 3,
        )
        expect(aboutLinks.filter(({ what }) => what.includes('cannot reach'))).toEqual([])
        return aboutLinks.length === 0
      })
    }

    const { output } = await naru('cluster replace 3 --accept-data-loss')
    expect(output).toContain('discarded the last up-to-date replica of 1 partition:')
    expect(output).toMatch(/^t +0 +[12] +(from offset 0 onward|all that are not archived)$/m)
    await waitUntil(async () => (await findings(1)).some(({ code }) => code === 'queue-records-lost'))
    expect((await findings(1)).find(({ code }) => code === 'queue-records-lost')).toMatchObject({
      what: expect.stringContaining('discarded by a recovery with accepted data loss'),
      doNext: expect.stringContaining('`naru topic describe t`'),
    })
    expect((await broker.call('GET', '/v1/topics/t')).partitions[0].losses).toEqual([{ resumedAt: 0, lostFrom: 0 }])
    expect((await naru('topic describe t')).output).toMatch(/^Accepted data losses:\n.*\n *0 +0 +0$/m)
  })
})
