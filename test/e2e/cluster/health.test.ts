// What an operator is told when something is wrong: each fault is made, and found at every broker with what to do next.

import { expect, test } from 'bun:test'
import { BrokerProcess, scratchFolder, until } from '../../support/broker-process.ts'
import { Wires } from '../chaos/wires.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { freePort } from '../../support/free-port.ts'
import { CAN_SET_CLOCK, clockAt } from '../../support/set-clock.ts'

const WITHIN_MS = 30_000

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

const health = (cluster: ClusterProcesses, at: number): Promise<Report> =>
  cluster.broker(at).call<Report>('GET', '/v1/health')

const codes = ({ findings }: Report): string[] => findings.map(({ code }) => code).sort()

test('a broker that is killed is found, and what it held; all is well again when it is back', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    // On a busy machine a change may not be known in time, and is repeated.
    await until(Date.now() + WITHIN_MS, async () => {
      await cluster.broker(1).call('PUT', '/v1/topics/orders', { partitions: 1, replicationFactor: 3 })
      return true
    })
    const lone = await cluster.broker(1).call<{ partitions: { leader: number }[] }>('PUT', '/v1/topics/lone', {
      replicationFactor: 1,
    })
    const killed = lone.partitions[0].leader
    const left = [1, 2, 3].filter((id) => id !== killed)
    await until(Date.now() + WITHIN_MS, async () => (await health(cluster, 1)).status === 'ok')
    await cluster.kill(killed)
    for (const id of left) {
      const expected = ['broker-down', 'partitions-offline', 'under-replicated']
      await until(Date.now() + WITHIN_MS, async () => Bun.deepEquals(codes(await health(cluster, id)), expected))
      const { status, findings, broker } = await health(cluster, id)
      expect([status, broker]).toEqual(['failing', id])
      // The cause comes first.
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
      await until(Date.now() + WITHIN_MS, async () => (await health(cluster, id)).status === 'ok')
    }
  })
}, 120_000)

test('two brokers that are up and do not reach each other are found, by health and in metrics', async () => {
  const cluster = new ClusterProcesses()
  const wires = new Wires()
  try {
    for (const id of [1, 2, 3]) {
      // The others dial a broker before it has said where it listens.
      const port = freePort()
      await wires.add(id, () => port)
      await cluster.startBroker(id, ['--port', String(port), '--advertise', wires.urlOf(id)])
    }
    await cluster.settled(3)
    const controller = await cluster.controller()
    const [one, other] = cluster.up.filter((id) => id !== controller)
    const says = (isUp: number): Promise<void> =>
      until(
        Date.now() + WITHIN_MS,
        async () => {
          const page = await (await fetch(`${cluster.urlOf(one)}/metrics`, { proxy: '' })).text()
          return page.includes(`naru_peer_up{peer="${other}"} ${isUp}\n`)
        },
        200,
      )
    await says(1)
    wires.cut(one, other)
    await says(0)
    await until(Date.now() + WITHIN_MS, async () => codes(await health(cluster, one)).includes('peer-down'), 500)
    wires.clear()
    await says(1)
  } finally {
    await cluster.end()
    wires.end()
  }
}, 180_000)

test.skipIf(!CAN_SET_CLOCK)(
  'a clock that is wrong is found, whichever broker is asked',
  async () => {
    const cluster = new ClusterProcesses()
    try {
      await cluster.startBroker(1)
      await cluster.startBroker(2, [], undefined, clockAt(Date.now() + 3 * 3_600_000))
      for (const [id, other, where] of [
        [1, 2, 'ahead of'],
        [2, 1, 'behind'],
      ] as const) {
        const found = async () => (await health(cluster, id)).findings.find(({ code }) => code === 'clock-off')
        await until(Date.now() + WITHIN_MS, async () => (await found()) !== undefined)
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
  120_000,
)

test('a broker that may not compile its code says so', async () => {
  const data = scratchFolder('jit')
  const broker = await BrokerProcess.start({ data: data.folder, environment: { BUN_JSC_useJIT: '0' } })
  try {
    // Code that has not run for a while is thrown away, and the runtime tells nothing of it any more.
    for (let i = 0; i < 300; i++) await broker.call('GET', '/v1/topics')
    expect(codes(await broker.call<Report>('GET', '/v1/health'))).toEqual(['jit-off'])
  } finally {
    await broker.stop()
    data.remove()
  }
})
