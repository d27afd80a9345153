// Tests a cluster without TLS certificates whose brokers advertise non-loopback addresses. All inter-broker traffic,
// including forwarded requests, must be encrypted.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'

const WAIT_TIMEOUT_MS = 20_000
const IDS = [1, 2, 3]
const randomSecret = (): string => crypto.getRandomValues(new Uint8Array(32)).toHex()

/** The ways in which the proxy between two brokers can tamper with a chunk of traffic. */
const TAMPER_MODES = ['changed', 'twice', 'cut', 'sent back', 'after an old one'] as const
type TamperMode = (typeof TAMPER_MODES)[number]

/**
 * Starts a TCP proxy that records the traffic in both directions. Each entry pushed to `spoils` tampers with one
 * subsequent chunk.
 */
async function startRecordingProxy(
  port: number,
  target: number,
): Promise<{ heard: Buffer[]; spoils: TamperMode[]; end: () => void }> {
  const heard: Buffer[] = []
  const spoils: TamperMode[] = []
  const sockets: Socket[] = []
  const server = createServer((client) => {
    const broker = connect(target, '127.0.0.1')
    sockets.push(client, broker)
    for (const [from, to] of [[client, broker] as const, [broker, client] as const]) {
      let before: Buffer = Buffer.alloc(0)
      from.on('data', (bytes: Buffer) => {
        heard.push(bytes)
        const spoil = spoils.shift()
        if (spoil === 'changed') bytes = Buffer.concat([bytes.subarray(0, -1), Buffer.of(bytes.at(-1)! ^ 1)])
        if (spoil === 'cut') bytes = bytes.subarray(0, bytes.length >> 1)
        if (spoil === 'twice') to.write(bytes)
        if (spoil === 'after an old one') to.write(before)
        ;(spoil === 'sent back' ? from : to).write(bytes)
        before = bytes
      })
      from.on('error', () => to.destroy())
      from.on('close', () => to.destroy())
    }
  })
  await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve))
  const end = (): void => {
    for (const socket of sockets) socket.destroy()
    server.close()
  }
  return { heard, spoils, end }
}

test('brokers without certificates encrypt peer traffic, keep working if it is tampered with, and rotate the cluster secret without a restart', async () => {
  const { folder, remove } = createScratchFolder('sealed')
  const secretFile = join(folder, 'secret')
  const [first, second] = [randomSecret(), randomSecret()]
  writeFileSync(secretFile, first, { mode: 0o600 })
  const brokers: BrokerProcess[] = []
  const taps: Awaited<ReturnType<typeof startRecordingProxy>>[] = []
  const addresses: string[] = []
  const start = async (id: number): Promise<void> => {
    const [port, tapped] = [findFreePort(), findFreePort()]
    taps.push(await startRecordingProxy(tapped, port))
    addresses.push(`http://0.0.0.0:${tapped}`)
    const joins = id === 1 ? [] : ['--join', addresses[0]]
    const flags = ['--node-id', String(id), '--cluster-secret-file', secretFile, '--port', String(port), ...joins]
    const data = join(folder, String(id))
    const broker = await BrokerProcess.start({ data, flags: [...flags, '--advertise', addresses[id - 1]] })
    brokers.push(broker)
  }
  const isWhole = (): Promise<void> =>
    pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const said = await Promise.all(
        brokers.map((broker) => broker.call<{ voters: number[]; brokers: { state: string }[] }>('GET', '/v1/cluster')),
      )
      return said.every(({ voters, brokers: seen }) => {
        return voters.length === 3 && seen.length === 3 && seen.every(({ state }) => state === 'live')
      })
    })
  try {
    for (const id of IDS) await start(id)
    await isWhole()
    const word = 'said among brokers alone'
    await brokers[0].call('PUT', '/v1/topics/orders', { partitions: 3 })
    for (const [i, broker] of brokers.entries()) {
      await broker.call('POST', '/v1/topics/orders/records', { records: [{ value: `${word} ${i}` }] })
    }
    // This body is larger than one inter-broker message.
    const large = JSON.stringify({ records: Array.from({ length: 2 }, () => ({ value: 'x'.repeat(150_000) })) })
    for (const broker of brokers) {
      const { records } = await broker.call<{ records: unknown[] }>('GET', '/v1/topics/orders/records')
      expect(records).toHaveLength(3)
      // One broker coordinates each group and each topic's scheduled records, and the others forward requests to it.
      for (const group of ['a', 'b', 'c', 'd']) {
        const member = `/v1/groups/${group}/members/m`
        await broker.call('PUT', member, { topics: ['orders'] })
        const polled = await broker.call<{ records: unknown[] }>('POST', `${member}/poll?wait=5s`)
        expect(polled.records).toHaveLength(3)
      }
      const later = await fetch(`${broker.url}/v1/topics/later/records?delay=1h`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: large,
      })
      expect([later.status, await later.text()]).toEqual([202, expect.any(String)])
    }
    const { scheduled } = await brokers[1].call<{ scheduled: unknown[] }>('GET', '/v1/topics/later/scheduled')
    expect(scheduled).toHaveLength(6)

    // Tampering closes the connection but does not lose, duplicate or forge records.
    const kept = Array.from({ length: 4 * TAMPER_MODES.length }, (_, i) => `kept ${i}`)
    for (const [i, value] of kept.entries()) {
      // The broker with the lower id opens the connection, so no traffic passes through the proxy of broker 1.
      const { spoils } = taps[1 + (i % 2)]
      spoils.push(TAMPER_MODES[i % TAMPER_MODES.length])
      const headers = { 'idempotency-key': value }
      const keep = async (): Promise<boolean> => {
        const to = `${brokers[(i + 1) % 3].url}/v1/topics/kept/records`
        const answer = await fetch(to, { method: 'POST', headers, body: value })
        await answer.text()
        return answer.ok
      }
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, keep)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () => Promise.resolve(spoils.length === 0))
    }
    expect(brokers.map(({ output }) => output).join('')).toContain('peer-down')
    await isWhole()
    for (const broker of brokers) {
      const { records } = await broker.call<{ records: { value: string }[] }>('GET', '/v1/topics/kept/records')
      expect(records.map(({ value }) => value).sort()).toEqual(kept.toSorted())
    }

    // Rotate the secret without a restart: all brokers accept the new secret, then use it, then drop the old one.
    for (const lines of [[first, second], [second, first], [second]]) {
      const renewed = brokers.map(({ output }) => output.split('cluster-secret-reloaded').length)
      writeFileSync(secretFile, `${lines.join('\n')}\n`)
      for (const { pid } of brokers) process.kill(pid, 'SIGHUP')
      const isRead = async (): Promise<boolean> =>
        brokers.every(({ output }, i) => output.split('cluster-secret-reloaded').length > renewed[i])
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isRead)
    }
    expect(await brokers[2].stop()).toBe(0)
    brokers[2] = await BrokerProcess.start({
      data: join(folder, '3'),
      flags: [
        '--node-id',
        '3',
        '--cluster-secret-file',
        secretFile,
        '--port',
        String(brokers[2].port),
        '--advertise',
        addresses[2],
      ],
    })
    await isWhole()

    const wire = Buffer.concat(taps.flatMap(({ heard }) => heard)).toString('latin1')
    expect([wire.includes('"kind":"challenge"'), wire.includes(word), wire.includes('x'.repeat(100))]).toEqual([
      true,
      false,
      false,
    ])
    const guessed = join(folder, 'guessed')
    writeFileSync(guessed, 'cluster-secret-2026', { mode: 0o600 })
    const flags = ['--cluster-secret-file', guessed, '--advertise', 'http://0.0.0.0:1']
    await expect(BrokerProcess.start({ data: join(folder, 'x'), flags })).rejects.toThrow('openssl rand')
  } finally {
    for (const broker of brokers) await broker.kill()
    for (const { end } of taps) end()
    remove()
  }
})
