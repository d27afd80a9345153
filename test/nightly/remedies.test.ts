// Causes findings that mean stopped work, follows their printed remedies, and checks that work resumes. Most findings
// appear only after a minute or two, so the cases run side by side. The end-to-end tests cover lost brokers
// (cluster/advice), corruption (disk/corruption) and interrupted restores (backup/standalone).

import { afterAll, expect, test } from 'bun:test'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { HealthFindingView, HealthReportView } from '../../src/edge/wire/index.ts'
import { TestCertificateAuthority } from '../e2e/http/certificate-authority.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { type ClusterProcesses, FailoverCluster } from '../support/cluster.ts'
import { fakeClockEnvironment } from '../support/fake-time.ts'
import { PushEndpoint } from '../support/push-endpoint.ts'

const WAIT_TIMEOUT_MS = 240_000
const QUEUE = '/v1/topics/t/queues/q'

const scratch = createScratchFolder('remedies')
afterAll(scratch.remove)
const archiveMount = join(scratch.folder, 'mount')

interface Incident {
  readonly cluster: ClusterProcesses
  readonly broker: BrokerProcess
  /** Waits for the finding, and runs those of its commands that match. It calls `meanwhile` while it waits. */
  readonly follow: (commands: RegExp | null, meanwhile?: () => Promise<unknown>) => Promise<void>
}

const eventually = (check: () => Promise<unknown>) =>
  pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => Boolean(await check()), 1_000)
const write = (broker: BrokerProcess, query = '') => broker.call('POST', `/v1/topics/t/records${query}`, { value: 1 })

async function receive(broker: BrokerProcess, limit = 1): Promise<string[]> {
  try {
    const { records } = await broker.call<{ records: { receipt: string }[] }>(
      'POST',
      `${QUEUE}/receive?limit=${limit}&wait=1s`,
    )
    return records.map(({ receipt }) => receipt)
  } catch (error) {
    if (!String(error).includes('"code":"loading"')) throw error
    await Bun.sleep(100)
    return receive(broker, limit)
  }
}

async function addJob(broker: BrokerProcess, settings: object = {}): Promise<void> {
  await broker.call('PUT', QUEUE, settings)
  await write(broker)
}

function finishJob(broker: BrokerProcess): Promise<void> {
  return eventually(async () => {
    const receipts = await receive(broker)
    return receipts.length > 0 && broker.call('POST', `${QUEUE}/ack`, { receipts })
  })
}

const STANDALONE: Record<string, (incident: Incident) => Promise<void>> = {
  async 'disk-refusing'({ cluster, broker, follow }) {
    cluster.host(1).set({ freeBytes: 1 << 20 })
    await follow(/./, () => write(broker))
    cluster.host(1).set({ freeBytes: null })
  },
  async 'archive-stuck'({ broker, follow }) {
    const pendingBytes = async () =>
      Number(/^naru_archive_pending_bytes (\S+)/m.exec(await (await fetch(`${broker.url}/metrics`)).text())![1])
    rmSync(archiveMount, { recursive: true, force: true })
    writeFileSync(archiveMount, '')
    await broker.call('PATCH', '/v1/topics/t', { config: { archive: 'copy', segmentBytes: 64 << 10 } })
    for (let i = 0; i < 4; i++)
      await broker.produce('t', [{ value: crypto.getRandomValues(new Uint8Array(60_000)).toHex() }])
    await follow(/./)
    expect(await pendingBytes()).toBeGreaterThan(0)
    rmSync(archiveMount)
    await eventually(async () => (await pendingBytes()) === 0)
  },
  async 'transaction-hangs'({ broker, follow }) {
    const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', {
      timeoutMs: 900_000,
    })
    await write(broker, `?transaction=${transaction}`)
    await addJob(broker)
    await follow(/./)
    await finishJob(broker)
  },
  async 'group-stuck'({ broker, follow }) {
    const member = '/v1/groups/g/members/m'
    const poll = (query = '') => broker.call<{ cursor: string }>('POST', `${member}/poll${query}`)
    await write(broker)
    await broker.call('PUT', member, { topics: ['t'], from: 'earliest' })
    await follow(/./, poll)
    await poll(`?commit=${(await poll()).cursor}`)
  },
  async 'queue-unattended'({ broker, follow }) {
    await addJob(broker)
    await follow(/describe/)
    await finishJob(broker)
  },
  async 'queue-dead'({ broker, follow }) {
    await addJob(broker, { attemptsMax: 1 })
    await broker.call('POST', `${QUEUE}/nack`, { receipts: await receive(broker) })
    await follow(/./)
    await finishJob(broker)
  },
  async 'queue-full'({ broker, follow }) {
    await addJob(broker, { backoffMs: [3_600_000] })
    for (;;) {
      await broker.produce(
        't',
        Array.from({ length: 1_000 }, () => ({ value: 1 })),
      )
      const receipts = await receive(broker, 1_000)
      if (receipts.length === 0) break
      await broker.call('POST', `${QUEUE}/nack`, { receipts })
    }
    await follow(/./)
    for (let receipts; (receipts = await receive(broker, 1_000)).length > 0;)
      await broker.call('POST', `${QUEUE}/ack`, { receipts })
    expect(await broker.call('GET', QUEUE)).toMatchObject({ backlog: 0, waiting: 0 })
  },
  async 'queue-results-blocked'({ broker, follow }) {
    await addJob(broker, { results: 'out' })
    await broker.call('DELETE', '/v1/topics/out')
    await follow(/./)
    await finishJob(broker)
  },
  async 'push-endpoint-down'({ broker, follow }) {
    using endpoint = new PushEndpoint()
    endpoint.respond = () => new Response(null, { status: 503, headers: { 'retry-after': '3600' } })
    await addJob(broker, { push: { url: endpoint.url } })
    await follow(/describe/, () => write(broker))
    endpoint.respond = () => new Response()
    await follow(/resume/)
    await write(broker)
    await eventually(async () => (await broker.call<{ completed: number }>('GET', QUEUE)).completed)
  },
  async 'webhook-rejecting'({ broker, follow }) {
    const put = (secret: string) =>
      broker.call<{ url: string }>('PUT', '/v1/topics/t/webhooks/w', { verify: { scheme: 'github', secret } })
    const { url } = await put('wrong')
    const headers = {
      'x-hub-signature-256': `sha256=${new Bun.CryptoHasher('sha256', 'right').update('{}').digest('hex')}`,
    }
    const deliver = () => fetch(broker.url + url, { method: 'POST', headers, body: '{}' })
    await follow(/./, deliver)
    await put('right')
    expect((await deliver()).ok).toBe(true)
  },
}

const CLUSTERED: typeof STANDALONE = {
  async 'under-min-isr'({ cluster, follow }) {
    await cluster.kill(3)
    await follow(/./)
    await cluster.startBroker(3)
  },
  async 'replica-stalled'({ cluster, broker, follow }) {
    cluster.host(3).set({ isDiskHung: true })
    write(broker).catch(() => {})
    await follow(null)
    await cluster.kill(3)
    cluster.host(3).set({ isDiskHung: false })
    await cluster.startBroker(3)
  },
}

for (const [code, run] of Object.entries({ ...STANDALONE, ...CLUSTERED })) {
  test.concurrent(`work resumes after the remedy for ${code}`, async () => {
    const brokers = code in CLUSTERED ? 3 : 1
    const flags = ['--push-allow', '127.0.0.1', '--queue-state-bytes-max', '1']
    if (code === 'archive-stuck') flags.push('--archive', `file://${archiveMount}/archive`)
    await using cleanups = new AsyncDisposableStack()
    const cluster = await FailoverCluster.startUnder({ freeBytes: null }, brokers, flags)
    cleanups.defer(() => cluster.end())
    const broker = cluster.broker(1)
    const config = { minInSyncReplicas: brokers, replicaLagMsMax: 3_600_000 }
    await eventually(() => broker.call('PUT', '/v1/topics/t', { partitions: 1, config }))
    const find = async () =>
      (await broker.call<HealthReportView>('GET', '/v1/health')).findings.find((one) => one.code === code)
    const follow: Incident['follow'] = async (commands, meanwhile) => {
      let finding: HealthFindingView | undefined
      await eventually(async () => {
        await meanwhile?.().catch(() => {})
        return (finding = await find())
      })
      const lines = Array.from(finding!.doNext.matchAll(/`naru ([^`]+)`/g), ([, line]) => line).filter((line) =>
        commands?.test(line),
      )
      expect(lines.length > 0).toBe(commands !== null)
      for (const line of lines)
        expect({ line, ...(await broker.cli(...line.split(' '))) }).toMatchObject({ line, code: 0 })
    }
    await run({ cluster, broker, follow })
    await eventually(async () => (await find()) === undefined && write(broker))
  })
}

test.concurrent('work resumes after the remedy for certificate-expired', async () => {
  const authority = await TestCertificateAuthority.make(scratch.folder, 'authority')
  // The certificate is valid for one day, of which half a minute is left.
  const { cert, key } = await authority.sign('broker', 'broker', 1, fakeClockEnvironment(Date.now() - 86_370_000))
  const flags = ['--tls-cert', cert, '--tls-key', key]
  const broker = await BrokerProcess.start({ data: join(scratch.folder, 'data'), flags, caFile: authority.path })
  await using cleanups = new AsyncDisposableStack()
  cleanups.defer(() => broker.kill())
  const find = async () => {
    const response = await fetch(`${broker.url}/v1/health`, { tls: { rejectUnauthorized: false } })
    return ((await response.json()) as HealthReportView).findings.find(({ code }) => code === 'certificate-expired')
  }
  const createTopic = () => broker.cli('topic', 'create', 't', '--ca', authority.path)
  await eventually(find)
  expect((await find())!.doNext).toContain('replace the file that `--tls-cert` points to')
  expect((await createTopic()).err).toContain('expired')
  await authority.sign('broker', 'broker')
  await eventually(async () => (await find()) === undefined)
  expect(await createTopic()).toMatchObject({ code: 0 })
})
