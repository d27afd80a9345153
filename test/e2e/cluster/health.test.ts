// Causes real faults and checks that each broker's health report includes the finding and its remedy.

import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { recomputeBatchChecksums } from '../../../src/core/storage/record/batch-record-filter.ts'
import { BATCH_HEADER_BYTES, batchBytesOf } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { NetworkFaultProxy } from '../chaos/network-proxy.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'
import { fakeClockEnvironment } from '../../support/fake-time.ts'
import { testRequiring } from '../../support/requirements.ts'

const WAIT_TIMEOUT_MS = 90_000

interface Report {
  status: string
  broker: number
  findings: {
    code: string
    severity: string
    what: string
    subject: Record<string, unknown>
    since: string
    doNext: string
    runbook: string
  }[]
}

const fetchHealth = (cluster: FailoverCluster, at: number): Promise<Report> =>
  cluster.broker(at).call<Report>('GET', '/v1/health')

const findingCodes = ({ findings }: Report): string[] => findings.map(({ code }) => code).sort()

test('health reports a killed broker and its affected partitions, and returns to ok after the broker restarts', async () => {
  await FailoverCluster.run(3, async (cluster) => {
    // On a loaded host the metadata change can time out, so retry it.
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      await cluster.broker(1).setUp('PUT', '/v1/topics/orders', { partitions: 1, replicationFactor: 3 })
      return true
    })
    const lone = await cluster.broker(1).call<{ partitions: { leader: number }[] }>('PUT', '/v1/topics/lone', {
      replicationFactor: 1,
    })
    const killed = lone.partitions[0].leader
    const left = [1, 2, 3].filter((id) => id !== killed)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchHealth(cluster, 1)).status === 'ok')
    await cluster.kill(killed)
    for (const id of left) {
      const expected = ['broker-down', 'partitions-offline', 'under-replicated']
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
        Bun.deepEquals(findingCodes(await fetchHealth(cluster, id)), expected),
      )
      const { status, findings, broker } = await fetchHealth(cluster, id)
      expect([status, broker]).toEqual(['failing', id])
      // The root cause is listed before the findings that result from it.
      expect(findings.map(({ code, severity, subject }) => [code, severity, subject]).slice(0, 2)).toEqual([
        ['broker-down', 'warning', { broker: killed }],
        ['partitions-offline', 'critical', { topic: 'lone', partitions: [0] }],
      ])
      for (const { code, runbook } of findings) {
        const page = await fetch(cluster.urlOf(id) + runbook, { proxy: '' })
        expect([page.status, (await page.text()).includes(`<h1>${code}</h1>`)]).toEqual([200, true])
      }
      expect(findings.every(({ doNext, since }) => doNext !== '' && Date.parse(since) <= Date.now())).toBe(true)
    }
    await cluster.startBroker(killed)
    for (const id of cluster.up) {
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetchHealth(cluster, id)).status === 'ok')
    }
  })
})

test('every broker reports a queue coordinator that cannot apply a record with a valid checksum', async () => {
  await FailoverCluster.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/jobs', {})
    await cluster.broker(1).setUp('PUT', '/v1/topics/jobs/queues/q', {})
    const { topicId } = await cluster.broker(1).call<{ topicId: string }>('GET', '/v1/topics/__queues')
    for (const id of [3, 2, 1]) await cluster.stop(id)
    for (const path of new Bun.Glob(`*/topics/${topicId}/*/*.log`).scanSync({ cwd: cluster.folder, absolute: true })) {
      const bytes = readFileSync(path)
      if (bytes.length === 0) continue
      bytes.write('!', bytes.indexOf('{"', BATCH_HEADER_BYTES))
      recomputeBatchChecksums(bytes.subarray(0, batchBytesOf(bytes, 0)), bunCodec)
      writeFileSync(path, bytes)
    }
    await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
    for (const id of cluster.up) {
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
        const { status, findings } = await fetchHealth(cluster, id)
        return status === 'failing' && findings.filter(({ what }) => what.includes('__queues is offline')).length === 1
      })
    }
  })
})

test('health and metrics report a broken link between two running brokers', async () => {
  const cluster = new FailoverCluster()
  const wires = new NetworkFaultProxy()
  try {
    for (const id of [1, 2, 3]) {
      // Reserve the port first, because peers connect to a broker before it logs its listening address.
      const port = findFreePort()
      await wires.add(id, () => port)
      await cluster.startBroker(id, ['--port', String(port), '--advertise', wires.urlOf(id)])
    }
    await cluster.settled(3)
    const controller = await cluster.controller()
    const [one, other] = cluster.up.filter((id) => id !== controller)
    const says = (isUp: number): Promise<void> =>
      pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => {
          const page = await (await fetch(`${cluster.urlOf(one)}/metrics`, { proxy: '' })).text()
          return page.includes(`naru_peer_up{peer="${other}"} ${isUp}\n`)
        },
        200,
      )
    await says(1)
    wires.cut(one, other)
    await says(0)
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => findingCodes(await fetchHealth(cluster, one)).includes('peer-down'),
      500,
    )
    wires.clear()
    await says(1)
  } finally {
    await cluster.end()
    wires.end()
  }
})

testRequiring('faketime')(
  'two brokers each report a clock skew warning if their clocks differ by three hours',
  async () => {
    const cluster = new FailoverCluster()
    try {
      await cluster.startBroker(1)
      await cluster.startBroker(2, [], undefined, fakeClockEnvironment(Date.now() + 3 * 3_600_000))
      for (const [id, other, where] of [
        [1, 2, 'ahead of'],
        [2, 1, 'behind'],
      ] as const) {
        const found = async () => (await fetchHealth(cluster, id)).findings.find(({ code }) => code === 'clock-off')
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await found()) !== undefined)
        expect(await found()).toMatchObject({ severity: 'warning', subject: { broker: other } })
        expect(await found()).not.toHaveProperty('since')
        expect((await found())!.what).toMatch(
          new RegExp(`^The clock of broker ${other} is 1(79|80) minutes ${where} that of broker ${id}$`),
        )
      }
    } finally {
      await cluster.end()
    }
  },
)

test('health reports jit-off if the JIT compiler is disabled', async () => {
  const data = createScratchFolder('jit')
  const broker = await BrokerProcess.start({ data: data.folder, environment: { BUN_JSC_useJIT: '0' } })
  try {
    // Send requests first, because the runtime discards idle code and then reports no compilation data for it.
    for (let i = 0; i < 300; i++) await broker.call('GET', '/v1/topics')
    expect(findingCodes(await broker.call<Report>('GET', '/v1/health'))).toEqual(['jit-off'])
  } finally {
    await broker.stop()
    data.remove()
  }
})
