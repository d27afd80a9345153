// Tests that copies of a cluster's data directories, started at other addresses, stay apart from the original.

import { expect, test } from 'bun:test'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'

const NODE_IDS = [1, 2, 3]

test('copies that start with their own --seeds and the same secret never contact the original brokers', () =>
  ClusterProcesses.run(3, async (original) => {
    await original.broker(1).call('POST', '/v1/topics/orders/records', { value: 'before the copy' })
    const originalPorts = NODE_IDS.map((id) => original.broker(id).port)
    await Promise.all(NODE_IDS.map((id) => original.stop(id)))
    for (const id of NODE_IDS)
      cpSync(join(original.folder, String(id)), join(original.folder, `copy-${id}`), { recursive: true })
    // The third copy has the address book of an earlier version, which lists only the other brokers.
    const book = join(original.folder, 'copy-3', 'peers')
    const entries = Object.entries(JSON.parse(readFileSync(book, 'utf8')) as Record<string, string>)
    writeFileSync(book, JSON.stringify(Object.fromEntries(entries.filter(([id]) => NODE_IDS.includes(Number(id))))))

    let contacts = 0
    const listeners = originalPorts.map((port) =>
      Bun.listen({
        hostname: '127.0.0.1',
        port,
        socket: {
          open: () => {
            contacts++
          },
          data() {},
        },
      }),
    )
    const ports = NODE_IDS.map(() => findFreePort())
    const shared = ['--cluster-secret-file', join(original.folder, 'secret')]
    shared.push('--seeds', ports.map((port) => `127.0.0.1:${port}`).join())
    const copies = NODE_IDS.map((id, i) =>
      BrokerProcess.spawn({ data: join(original.folder, `copy-${id}`), flags: [...shared, '--port', `${ports[i]}`] }),
    )
    try {
      await Promise.all(copies.map((copy) => copy.ready(60_000)))
      expect(contacts).toBe(0)
      for (const copy of copies) expect(copy.output).toContain('peer-addresses-discarded')
      expect(await copies[0].call('GET', '/v1/topics/orders')).toMatchObject({ partitions: [{ partition: 0 }] })
    } finally {
      await Promise.all(copies.map((copy) => copy.kill()))
      for (const listener of listeners) listener.stop(true)
    }
  }))
