// Starts a copy of a lone broker's data directory with the seeds of a cluster. It must not elect itself while no other
// seed has answered, because that cluster may have grown since the copy.

import { expect, test } from 'bun:test'
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'

/** Longer than the seven seconds for which a copy without other seeds waits. */
const OBSERVATION_MS = 9_000

class Site extends AsyncDisposableStack {
  readonly folder = this.adopt(createScratchFolder('sole-voter'), ({ remove }) => remove()).folder
  readonly ports = [findFreePort(), findFreePort(), findFreePort()]

  spawn(id: number, seeds = this.ports.map((port) => `127.0.0.1:${port}`), flag = '--seeds'): BrokerProcess {
    const secret = join(this.folder, 'secret')
    writeFileSync(secret, 'the secret of a cluster that has grown\n', { mode: 0o600 })
    const flags = ['--node-id', id, '--port', this.ports[id - 1], '--cluster-secret-file', secret, flag, seeds.join()]
    const broker = BrokerProcess.spawn({ data: join(this.folder, String(id)), flags: flags.map(String) })
    return this.adopt(broker, () => broker.kill())
  }

  /** Runs broker 1 alone, and returns a function that replaces its data directory with a copy from that time. */
  async copyLoneBroker(): Promise<() => void> {
    const data = join(this.folder, '1')
    const lone = await BrokerProcess.start({ data })
    await lone.produce('early', [{ value: 1 }])
    await lone.stop()
    cpSync(data, `${data}.copy`, { recursive: true })
    return () => {
      rmSync(data, { recursive: true })
      cpSync(`${data}.copy`, data, { recursive: true })
    }
  }
}

test.concurrent('a copy from before the cluster grew waits for the others, and then catches up', async () => {
  await using site = new Site()
  const restore = await site.copyLoneBroker()
  const grown = [1, 2, 3].map((id) => site.spawn(id))
  await Promise.all(grown.map((broker) => broker.ready()))
  await waitUntil(async () => (await grown[0].call('GET', '/v1/cluster')).voters.length === 3)
  await grown[1].call('PUT', '/v1/topics/late', {})
  await Promise.all(grown.map((broker) => broker.kill()))
  restore()

  const copy = site.spawn(1)
  await waitUntil(async () => copy.output.includes('metadata-rolled-back'))
  const ready = copy.ready()
  expect(await Promise.race([ready, Bun.sleep(OBSERVATION_MS).then(() => 'waiting')])).toBe('waiting')
  expect(copy.output).toMatch(/copy-waiting.*remove them from --seeds/)
  expect(await (await fetch(`http://127.0.0.1:${site.ports[0]}/readyz`)).text()).toContain('remove them from --seeds')
  await Promise.all([ready, site.spawn(2).ready(), site.spawn(3).ready()])
  await waitUntil(async () => (await fetch(`${copy.url}/v1/topics/late`)).ok)
})

test.concurrent('a moved data directory starts once an empty seed answers', async () => {
  await using site = new Site()
  ;(await site.copyLoneBroker())()
  const brokers = [1, 2, 3].map((id) => site.spawn(id))
  await Promise.all(brokers.map((broker) => broker.ready()))
  await waitUntil(async () => (await brokers[2].readAll('early')).length === 1)
})

test.concurrent('a moved data directory starts if its only seed is another name for itself', async () => {
  await using site = new Site()
  ;(await site.copyLoneBroker())()
  const broker = site.spawn(1, [`localhost:${site.ports[0]}`])
  await broker.ready()
  expect(await broker.readAll('early')).toHaveLength(1)
})

test.concurrent('a moved data directory starts although the broker in --join does not answer', async () => {
  await using site = new Site()
  ;(await site.copyLoneBroker())()
  const broker = site.spawn(1, [`127.0.0.1:${site.ports[1]}`], '--join')
  await broker.ready()
  expect(await broker.readAll('early')).toHaveLength(1)
  expect(broker.output).not.toContain('copy-waiting')
})
